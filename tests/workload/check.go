package workload

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Contents holds the committed records, by topic and partition.
type Contents map[string]map[int32][]*kgo.Record

// Equal reports whether o has the same records at the same offsets.
func (c Contents) Equal(o Contents) bool {
	for topic, ps := range c {
		for p := range int32(Partitions) {
			same := slices.EqualFunc(ps[p], o[topic][p], func(a, b *kgo.Record) bool {
				return a.Offset == b.Offset && string(a.Value) == string(b.Value)
			})
			if !same {
				return false
			}
		}
	}
	return true
}

// Read returns the committed records of the load's topics.
func (l *Load) Read(t *testing.T) Contents {
	t.Helper()
	c := Contents{}
	for _, topic := range l.Topics() {
		rs, err := l.Brokers.readTopic(l.ctx, topic, l.Login...)
		if err != nil {
			t.Fatalf("read %s: %v", topic, err)
		}
		c[topic] = rs
	}
	return c
}

// awaitStable waits until the last stable offsets of a topic have reached the high watermarks.
func (l *Load) awaitStable(t *testing.T, topic string) {
	t.Helper()
	ctx := l.ctx
	cl := l.newClient()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	for {
		stable, err := adm.ListCommittedOffsets(ctx, topic)
		if err != nil {
			t.Fatalf("stable offsets of %s: %v", topic, err)
		}
		ends, err := adm.ListEndOffsets(ctx, topic)
		if err != nil {
			t.Fatalf("end offsets of %s: %v", topic, err)
		}
		open := ""
		ends.Each(func(o kadm.ListedOffset) {
			if s := stable[topic][o.Partition].Offset; s != o.Offset {
				open = fmt.Sprintf("%s-%d is stable up to %d of %d",
					topic, o.Partition, s, o.Offset)
			}
		})
		if open == "" {
			return
		}
		if ctx.Err() != nil {
			t.Fatal("a transaction hangs: ", open)
		}
		Wait(ctx, 50*time.Millisecond)
	}
}

// Finish stops the writers, waits until their records are copied, and compares the clients' history
// with the contents of the topics, which it returns. The brokers must be healthy.
func (l *Load) Finish(t *testing.T) Contents {
	t.Helper()
	l.endWriting()
	l.writers.Wait()
	l.awaitStable(t, l.in)
	l.awaitCopied(t)
	if l.groups != nil {
		l.awaitQueue(t)
	}
	l.Close()
	l.awaitStable(t, l.out)
	c := l.Read(t)
	l.check(t, c)
	return c
}

// awaitCopied blocks until the output has at least as many records as the input.
func (l *Load) awaitCopied(t *testing.T) {
	t.Helper()
	count := func(topic string) (n int) {
		records, err := l.Brokers.readTopic(l.ctx, topic, l.Login...)
		if err != nil {
			t.Fatalf("read %s: %v", topic, err)
		}
		for _, rs := range records {
			n += len(rs)
		}
		return n
	}
	want := count(l.in)
	deadline := time.Now().Add(time.Minute)
	for count(l.out) < want && time.Now().Before(deadline) { // check reports what is missing
		Wait(l.ctx, 100*time.Millisecond)
	}
}

// awaitQueue blocks until the share group has processed the input.
func (l *Load) awaitQueue(t *testing.T) {
	t.Helper()
	records, err := l.Brokers.readTopic(l.ctx, l.in, l.Login...)
	if err != nil {
		t.Fatalf("read %s: %v", l.in, err)
	}
	committed := map[int32][]int64{}
	for p, rs := range records {
		for _, r := range rs {
			committed[p] = append(committed[p], r.Offset)
		}
	}
	for deadline := time.Now().Add(time.Minute); ; Wait(l.ctx, 100*time.Millisecond) {
		err = l.groups.CheckQueue(committed)
		if err == nil {
			return
		}
		if time.Now().After(deadline) || l.ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}

func (l *Load) check(t *testing.T, c Contents) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.faults {
		t.Error(f)
	}
	checkTransactions(t, l.transactions, c[l.in])
	checkCopies(t, c[l.in], c[l.out])
	if got := valuesOf(c[l.plain][0]); !slices.Equal(got, l.acked) {
		t.Errorf("plain: %s", difference(got, l.acked))
	}
	for topic, seen := range l.seen {
		stored := map[position]string{}
		for p, rs := range c[topic] {
			for _, r := range rs {
				stored[position{p, r.Offset}] = string(r.Value)
			}
		}
		for at, v := range seen {
			if stored[at] != v {
				t.Errorf("%s-%d at %d: a reader saw %.40q, now it is %.40q",
					topic, at.partition, at.offset, v, stored[at])
			}
		}
	}
}

func valuesOf(rs []*kgo.Record) []string {
	var vs []string
	for _, r := range rs {
		vs = append(vs, string(r.Value))
	}
	return vs
}

// difference describes the first difference between two lists.
func difference(got, want []string) string {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Sprintf("record %d is %.40q, want %.40q", i, got[i], want[i])
		}
	}
	return fmt.Sprintf("%d records, want %d", len(got), len(want))
}

// checkTransactions checks that committed transactions appear completely, once and in order, and
// that aborted ones do not appear. One with an unknown outcome may do either.
func checkTransactions(t *testing.T, known map[string]*transaction, in map[int32][]*kgo.Record) {
	t.Helper()
	found := map[string]map[int32][]string{}
	for p, rs := range in {
		newest := map[string]int{}
		for _, r := range rs {
			writer, number, name := parse(t, string(r.Value))
			if number < newest[writer] {
				t.Errorf("in-%d at %d: transaction %d of %s after %d",
					p, r.Offset, number, writer, newest[writer])
			}
			newest[writer] = number
			if found[name] == nil {
				found[name] = map[int32][]string{}
			}
			found[name][p] = append(found[name][p], string(r.Value))
		}
	}
	for name, tx := range known {
		stored := found[name]
		delete(found, name)
		switch {
		case len(stored) == 0 && tx.outcome != committed:
		case len(stored) == 0:
			t.Errorf("%s was committed and is lost", name)
		case tx.outcome == aborted:
			t.Errorf("%s was not committed but is visible: %v", name, stored)
		default:
			for p, want := range tx.records {
				if !slices.Equal(stored[p], want) {
					t.Errorf("%s in partition %d: %s", name, p, difference(stored[p], want))
				}
			}
		}
	}
	for name := range found {
		t.Errorf("%s was never written", name)
	}
}

// parse parses a value of the form "writer/transaction/partition/index padding".
func parse(t *testing.T, value string) (writer string, number int, name string) {
	t.Helper()
	id, _, _ := strings.Cut(value, " ")
	writer, rest, _ := strings.Cut(id, "/")
	var p, i int
	if _, err := fmt.Sscanf(rest, "%d/%d/%d", &number, &p, &i); err != nil {
		t.Fatalf("value %q: %v", value, err)
	}
	return writer, number, fmt.Sprintf("%s/%d", writer, number)
}

// checkCopies checks that out has each record of in once, in the same partition and order.
func checkCopies(t *testing.T, in, out map[int32][]*kgo.Record) {
	t.Helper()
	for p := range int32(Partitions) {
		var want []string
		for _, r := range in[p] {
			want = append(want, fmt.Sprintf("%d %s", r.Offset, r.Value))
		}
		var got []string
		for _, r := range out[p] {
			got = append(got, fmt.Sprintf("%s %s", r.Key, r.Value))
		}
		if !slices.Equal(got, want) {
			t.Errorf("out-%d: %s", p, difference(got, want))
		}
	}
}
