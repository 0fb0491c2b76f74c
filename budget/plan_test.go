package budget

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"oncelog/config"
	"oncelog/protocol/report"
)

// TestPlan runs the scripts in testdata. A line of a plan's input is a log: its topic, partition,
// segments as bytes@age, and settings or offsets. Every segment has 10 offsets.
func TestPlan(t *testing.T) {
	broker, _, err := config.Load(config.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	datadriven.RunTest(t, "testdata/plan", func(t *testing.T, td *datadriven.TestData) string {
		d := &Disk{Now: time.Unix(1e9, 0), MinAge: time.Minute, Cleaners: 1}
		d.Total = 20000
		d.Budget = 10000
		var others int64
		td.MaybeScanArgs(t, "others", &others)
		td.MaybeScanArgs(t, "lasting-room", &d.LastingRoom)
		for line := range strings.Lines(td.Input) {
			l := parseLog(broker, strings.Fields(line), d.Now)
			d.Logs = append(d.Logs, l)
			d.Used += l.Bytes
		}
		d.Free = d.Total - d.Used - others
		return describe(d, Decide(d))
	})
}

func TestBudgetThatLimitsBeforeItDeletesHasAFlaw(t *testing.T) {
	broker, _, err := config.Load(config.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		free, budget int64
		logs, want   string
	}{
		{20000, 10000, "", ""},
		{5000, 10000, "", "Other files leave the logs only 3.9 KiB"},
		{5000, 4000, "", ""}, // as advised
		{20000, 10000, "__consumer_offsets 0", ""},
		{20000, 10000, "a 0 retention.ms=-1\nb 0 cleanup.policy=compact", "No topic"},
		{20000, 10000, "a 0 retention.ms=-1\nb 0", ""},
	} {
		d := &Disk{Space: Space{Total: 20000, Free: c.free, Budget: c.budget}}
		for line := range strings.Lines(c.logs) {
			d.Logs = append(d.Logs, parseLog(broker, strings.Fields(line), d.Now))
		}
		shown := report.Disk{Stage: d.Stage().String(), Flaw: flaw(d)}
		if !strings.HasPrefix(shown.Flaw, c.want) || (shown.Verdict() == "ok") != (c.want == "") {
			t.Errorf("%+v: %s: %s", c, shown.Verdict(), shown.Flaw)
		}
	}
}

func parseLog(broker *config.Broker, words []string, now time.Time) *Log {
	number := func(s string) int64 {
		n, _ := strconv.ParseInt(s, 10, 64)
		return n
	}
	l := &Log{Topic: words[0], Partition: int32(number(words[1]))}
	settings := map[string]string{}
	for _, word := range words[2:] {
		key, value, _ := strings.Cut(word, "=")
		switch size, age, isSegment := strings.Cut(word, "@"); {
		case isSegment:
			ago, _ := time.ParseDuration(age)
			base := int64(10 * len(l.Segments))
			l.Segments = append(l.Segments, Segment{base, base + 10, number(size), now.Add(-ago)})
			l.Bytes += number(size)
			l.LastStable = base + 10
			l.HighWatermark = base + 10
		case key == "lso":
			l.LastStable = number(value)
		case key == "hw":
			l.LastStable = number(value)
			l.HighWatermark = number(value)
		case key == "dirty":
			l.FirstDirty = number(value)
		case key == "copied":
			l.Copied = int(number(value))
		case key == "expired":
			l.Expired = int(number(value))
		default:
			settings[key] = value
		}
	}
	l.Config = broker.Topic(settings)
	if Kept(l.Topic, l.Config) == "internal" {
		l.Segments = nil
	}
	return l
}

func describe(d *Disk, p Plan) string {
	var b strings.Builder
	fmt.Fprintf(&b, "used %d, target %d, limit %d: %s\n", d.Used, d.Target(), d.Limit(), d.Stage())
	for _, l := range p.Roll {
		fmt.Fprintf(&b, "roll %s-%d\n", l.Topic, l.Partition)
	}
	for i, v := range append(p.Expired, p.Next...) {
		verb := "later"
		switch {
		case i < len(p.Expired):
			verb = "expire"
		case v.Due && v.Held == "":
			verb = "delete"
		case v.Due:
			verb = "await"
		}
		line := fmt.Sprintf("%s %s-%d [%d,%d) %d %s",
			verb, v.Log.Topic, v.Log.Partition, v.Base, v.Next, v.Bytes, v.Held)
		fmt.Fprintln(&b, strings.TrimSpace(line))
	}
	for _, l := range p.Compact {
		fmt.Fprintf(&b, "compact %s-%d\n", l.Topic, l.Partition)
	}
	delay, ok := p.Allowance.Delay(0, 10)
	fmt.Fprintf(&b, "then %d: %s, %+v, 10 bytes: admitted %v, delay %v\n",
		p.After.Used, p.After.Stage(), p.Allowance, ok, delay.Round(time.Millisecond))
	if p.After.Stage() >= Slowing {
		fmt.Fprintln(&b, advise(d, &p))
	}
	return b.String()
}

func TestShareOfADisk(t *testing.T) {
	for _, c := range []struct {
		budget           config.DiskBudget
		total, all, want int64
	}{
		{config.DiskBudget{Percent: 80}, 1000, 4000, 800},
		{config.DiskBudget{Percent: 100}, 1000, 1000, 950},
		{config.DiskBudget{Percent: 100}, 1 << 40, 1 << 40, 1<<40 - 4<<30},
		{config.DiskBudget{Bytes: 2000}, 1000, 4000, 500},
		{config.DiskBudget{Bytes: 1 << 61}, 1000, 1000, 950},
	} {
		if got := Share(c.budget, c.total, c.all); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestRoomDecreasesOnlyAfterSettleTime(t *testing.T) {
	var h roomHistory
	for _, step := range [][3]int64{ // second, room, lasting
		{0, 100, 100}, {1000, 10, 100}, {1030, 100, 100}, {1070, 20, 100}, {1100, 50, 100},
		{1130, 20, 50}, {1189, 20, 50}, {1190, 20, 20}, {1191, 70, 70},
	} {
		h = h.with(step[1], time.Unix(step[0], 0))
		if h.lasting != step[2] {
			t.Fatalf("%v: %+v", step, h)
		}
	}
}
