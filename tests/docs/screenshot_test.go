//go:build browser

package docs

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

var screenshot = flag.Bool("screenshot", false, "write docs/console.png")

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// TestScreenshot shows a topic with committed transactions, an aborted one and an open one.
func TestScreenshot(t *testing.T) {
	if !*screenshot {
		t.Skip("needs -screenshot")
	}
	b := brokertest.Start(t)
	ctx := t.Context()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()), kgo.TransactionalID("checkout-1"),
		kgo.DefaultProduceTopic("payments"))
	must(t, err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(ctx, 3, 1, nil, "payments")
	must(t, err)
	customers := []string{"ada", "grace", "edsger", "barbara", "leslie"}
	for i, cents := range []int{1250, 4999, 780, 250000, 3200, 1899} {
		value := fmt.Sprintf(`{"order":%d,"cents":%d,"currency":"EUR"}`, 7301+i, cents)
		must(t, client.BeginTransaction())
		must(t, client.ProduceSync(ctx, kgo.KeyStringRecord(customers[i%5], value)).FirstErr())
		if i < 5 {
			must(t, client.EndTransaction(ctx, cents < 100000))
		}
	}

	raw := filepath.Join(t.TempDir(), "raw.png")
	chromium := []string{
		"chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--hide-scrollbars",
		"--user-data-dir=" + t.TempDir(), "--window-size=1200,697", "--screenshot=" + raw,
		b.URL() + "/ui/topics/view?name=payments",
	}
	if os.Geteuid() == 0 {
		chromium = append(chromium, "--no-sandbox")
	}
	for _, args := range [][]string{
		chromium, {"pngquant", "--force", "--strip", "-o", root + "/docs/console.png", "64", raw},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args[0], err, out)
		}
	}
}
