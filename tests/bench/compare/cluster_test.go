package main

import (
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestHistogramIsWithinOnePercent(t *testing.T) {
	var h histogram
	for ms := range time.Duration(1000) {
		h.add((ms + 1) * time.Millisecond)
	}
	for q, want := range map[float64]float64{.5: 500, .99: 990, 1: 1000} {
		if got := h.millis(q); got < want || got > want*bucketGrowth {
			t.Errorf("quantile %v is %v ms, want %v", q, got, want)
		}
	}
}

// The signal is sent at 10 s and the process is gone at 12 s. Acks of records sent before that do
// not end a failover, and a gap before the signal does not count.
func TestFaultFiguresCountOnlyTheFault(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	acks := [clusterSize][]ack{
		{{at(0), at(1)}, {at(1), at(9)}, {at(9), at(11)}, {at(13), at(14)}},
		{{at(8), at(9)}, {at(11), at(15)}, {at(15), at(16)}},
		{{at(8), at(9)}, {at(13), at(13)}},
	}
	for signal, want := range map[syscall.Signal]figures{
		syscall.SIGKILL: {"leader s": 6, "follower s": 4},
		syscall.SIGTERM: {"gap ms": 6000, "exit s": 2},
	} {
		got := faultLoad{signal: signal}.figures(acks, 1, at(10), at(12))
		if !maps.Equal(got, want) {
			t.Errorf("%v: got %v, want %v", signal, got, want)
		}
	}
}

func TestAbsoluteGoalIgnoresTheRatio(t *testing.T) {
	r := newReport([]outcome{{
		Name: "form", goals: []goal{{figure: "s", max: 3, versus: absolute}},
		Rounds: []map[string]figures{{"oncelog": {"s": 4}, peerKafka: {"s": 8}}},
	}}, peerKafka, "", 1)
	const want = "| s | 8 | 4 | 0.5 |  |  | <= 3 missed (absolute) |"
	if got := r.clusterTable(); !strings.Contains(got, want) {
		t.Errorf("the table lacks %q:\n%s", want, got)
	}
}

// Three bytes are written a millisecond apart. Each arrives half a round trip later.
func TestDelaysOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, src := net.Pipe()
		dst, receiver := net.Pipe()
		var rtt atomic.Int64
		rtt.Store(int64(60 * time.Millisecond))
		go copyDelayed(dst, src, &rtt)
		start := time.Now()
		for i := range byte(3) {
			sender.Write([]byte{i})
			time.Sleep(time.Millisecond)
		}
		sender.Close()
		b := make([]byte, 1)
		for i := range byte(3) {
			_, err := receiver.Read(b)
			want := time.Duration(30+i) * time.Millisecond
			if got := time.Since(start); err != nil || b[0] != i || got != want {
				t.Errorf("read %d after %v: %v, want %d after %v", b[0], got, err, i, want)
			}
		}
		if _, err := receiver.Read(b); err != io.EOF {
			t.Errorf("after the sender closed: %v, want EOF", err)
		}
	})
}

// A second run with -keep adds to the first. Each load goes to its section of the page.
func TestClusterPageKeepsEarlierRuns(t *testing.T) {
	var o clusterOptions
	o.page = filepath.Join(t.TempDir(), "results.md")
	page, err := os.ReadFile(resultsPage)
	if err := errors.Join(err, os.WriteFile(o.page, page, 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"distance/commit", "move/large", "form"} {
		if err := o.save(newReport([]outcome{{
			Name: name, Rounds: []map[string]figures{{"oncelog": {p50Trips: 6}}},
			Warmups: map[string]warmup{peerKafka: {Seconds: 60, Capped: true}, "oncelog": {}},
		}}, peerKafka, "", 1)); err != nil {
			t.Fatal(err)
		}
		o.keep = true
	}
	page, _ = os.ReadFile(o.page)
	for section, want := range map[string]string{
		"distance": "<= 5 missed", "move": "**move/large**",
		"cluster": "**form**  (n=1; warm-up of Kafka 60 s (capped), of Oncelog 0 s)",
	} {
		_, text, _ := strings.Cut(string(page), "<!-- "+section+": begin")
		text, _, _ = strings.Cut(text, "<!--")
		if !strings.Contains(text, want) || strings.Count(text, "**") != 2 {
			t.Errorf("section %s is not one load with %q:%s", section, want, text)
		}
	}
}
