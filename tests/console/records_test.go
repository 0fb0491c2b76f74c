//go:build browser

package console

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

const invoice = `{"invoice":9007199254740993,"status":"paid","total":19.90,"gift":false,` +
	`"note":null,"customer":{"name":"Zo\u00eb <b>","address":{"city":"Lund","zip":"221 00"}},` +
	`"items":[%s{"sku":"last-item","count":1}]}`

func TestBrowserRecords(t *testing.T) {
	s := &stage{t: t, Broker: brokertest.StartIn(t, t.TempDir(),
		"http.listener="+brokertest.FreeAddr(t))}
	s.admin = kadm.NewClient(s.client("admin"))
	s.createTopics(3, "orders")
	s.createTopics(1, "large", "live", "copies")
	s.script("records.js", s.recordEvents())
}

// script runs a script that prints the name of an event, and waits for a line that says that it has
// happened.
func (s *stage) script(name string, events map[string]func()) {
	cmd := exec.CommandContext(s.t.Context(), "node", name, s.URL())
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	s.check(err)
	out, err := cmd.StdoutPipe()
	s.check(err)
	s.check(cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); fmt.Fprintln(in) {
		events[lines.Text()]()
	}
	s.check(cmd.Wait())
}

func (s *stage) recordEvents() map[string]func() {
	ctx := s.t.Context()
	producer := s.client("checkout", kgo.MetadataMinAge(50*time.Millisecond))
	payer := s.client("payer", kgo.TransactionalID("payer"), kgo.TransactionTimeout(15*time.Minute),
		kgo.MetadataMinAge(50*time.Millisecond))
	write := func(topic string, n int, value func(i int) string) {
		records := make([]*kgo.Record, n)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic, Value: []byte(value(i))}
		}
		s.check(producer.ProduceSync(ctx, records...).FirstErr())
	}
	return map[string]func(){
		"orders": func() {
			for i := range 60 {
				s.check(producer.ProduceSync(ctx, order(i)).FirstErr())
			}
			s.check(producer.ProduceSync(ctx, &kgo.Record{
				Topic: "orders", Key: []byte("invoice"),
				Value: fmt.Appendf(nil, invoice, strings.Repeat(`{"sku":"tea","count":2},`, 20)),
				Headers: []kgo.RecordHeader{
					{Key: "trace", Value: []byte{0, 0xff, '\r', '\n'}}, {Key: "none"},
				},
			}).FirstErr())
		},
		"large": func() { // three times what one request searches
			write("large", 2000, func(i int) string {
				return strings.Repeat("hay ", 25_000) + map[bool]string{true: "needle"}[i%900 == 0]
			})
		},
		"one": func() { write("live", 1, func(int) string { return `{"plain":true}` }) },
		"burst": func() {
			write("live", 150, func(i int) string { return fmt.Sprint("burst ", i) })
		},
		"begin": func() {
			s.check(payer.BeginTransaction())
			s.check(payer.ProduceSync(ctx,
				&kgo.Record{Topic: "live", Value: []byte(`{"amount":25}`)}).FirstErr())
		},
		"commit": func() { s.check(payer.EndTransaction(ctx, kgo.TryCommit)) },
		"abort":  func() { s.check(payer.EndTransaction(ctx, kgo.TryAbort)) },
		"kill":   s.Kill,
		"start":  s.Restart,
	}
}
