package topology

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
)

// The earlier owner is held before it writes, or before it commits, while another claims the lane.
func TestInvariant5NoEarlierOwnerCommitsAfterAClaim(t *testing.T) {
	s := newSite(t, 1)
	s.create(s.table, 1)
	s.create(s.out.Name(), 1)
	commit := func(transport lane.Transport, value string) error {
		var out lane.Outbox
		out.Add(lane.Route{Topic: s.out.Name()}, lane.Meta{}, []byte("k"), []byte(value))
		out.Add(lane.Route{Topic: s.table}, lane.Meta{}, []byte("k"), []byte(value))
		_, err := transport.Commit(t.Context(), &out)
		return err
	}
	for _, at := range []kmsg.Key{kmsg.Produce, kmsg.EndTxn} {
		f := s.freezeAt(at)
		earlier := s.claim(f.options...)
		check(t, commit(earlier, "before"))
		f.armed.Store(true)
		result := make(chan error, 1)
		go func() { result <- commit(earlier, "zombie") }()
		await(t, f.frozen)
		later := s.claim()
		f.thaw()
		if err := <-result; err == nil || lane.IsFatal(err) {
			t.Fatalf("held at %s: got %v, want an error that ends the session", at.Name(), err)
		}
		check(t, commit(later, "after"))
	}
	s.wantOutput("before after before after")
	for _, r := range s.read(s.table, 8) {
		equal(t, string(r.Value) == "zombie", false)
	}
}

// Without retries in the client, the next session must find the outcome in the log.
func TestLostResponsesRepeatNothing(t *testing.T) {
	// The client repeats a commit after io.EOF, and gives up after an error that it does not know.
	for _, failure := range []error{io.EOF, errors.New("unknown")} {
		t.Run(failure.Error(), func(t *testing.T) {
			s := newSite(t, 1)
			var lose [kmsg.MaxKey + 1]atomic.Bool
			client := interceptWith(failure,
				func(key kmsg.Key) bool { return lose[key].Swap(false) })
			p := s.start(Options{Client: client}, s.echo)
			p.wantLog("lane claimed")
			for i, key := range []kmsg.Key{kmsg.EndTxn, kmsg.Produce} {
				lose[key].Store(true)
				s.send(0, key.Name())
				p.wantMetric("table_keys", float64(i+1))
				equal(t, lose[key].Load(), false)
			}
			s.send(0, "last")
			s.wantOutput("EndTxn Produce last")
			s.wantTable(counts{"EndTxn": 1, "Produce": 1, "last": 1})
			if failure != io.EOF {
				p.wantLog("commit from offset 0")
			}
		})
	}
}

// An administrator aborts a transaction by fencing its id.
func TestAbortedTransactionIsReplayed(t *testing.T) {
	s := newSite(t, 1)
	f := s.freezeAt(kmsg.EndTxn)
	p := s.start(Options{Client: f.options}, s.echo)
	p.wantLog("lane claimed")
	f.armed.Store(true)
	s.send(0, "a")
	await(t, f.frozen)
	_, _, err := s.newClient(kgo.TransactionalID(s.table + "-0")).ProducerID(t.Context())
	check(t, err)
	f.thaw()
	s.send(0, "b")
	s.wantOutput("a b")
	s.wantTable(counts{"a": 1, "b": 1})
	equal(t, p.metric("claims_total"), 2)
}

// Until it resumes, a paused process is the same to the others as a killed one.
func TestPausedProcessLosesItsLaneAndChangesNothing(t *testing.T) {
	s := newSite(t, 1)
	f := s.freezeAt(kmsg.EndTxn)
	paused := s.start(Options{Client: f.options, SessionTimeout: quick.SessionTimeout}, s.echo)
	paused.wantLog("lane claimed")
	f.armed.Store(true)
	s.send(0, "a")
	await(t, f.frozen)
	other := s.start(Options{}, s.echo)
	s.send(0, "b")
	s.wantTable(counts{"a": 1, "b": 1})
	f.thaw()
	paused.wantLog("group membership failed")
	s.send(0, "c")
	s.wantOutput("a b c")
	equal(t, other.log.Count("commit from offset"), 0)
	other.stop()
	s.send(0, "a")
	s.wantOutput("a b c a")
	s.wantTable(counts{"a": 2, "b": 1, "c": 1})
}

func TestRebalanceStopsOnlyLanesThatMove(t *testing.T) {
	s := newSite(t, 4)
	o := Options{SessionTimeout: 3 * time.Second}
	want := counts{}
	sendToAll := func() {
		for partition := range int32(4) {
			s.send(partition, fmt.Sprint(partition))
			want[fmt.Sprint(partition)]++
		}
		s.wantTable(want)
	}
	first := s.start(o, s.count)
	sendToAll()

	// The group has no generation while its second member has not synced.
	var syncing atomic.Bool
	proceed := make(chan struct{})
	o.Client = intercept(func(key kmsg.Key) bool {
		if key == kmsg.SyncGroup {
			syncing.Store(true)
			<-proceed
		}
		return false
	})
	second := s.start(o, s.count)
	eventually(t, true, syncing.Load)
	first.wantMetric("claims_total", 2)
	before := first.metric("records_total")
	for partition := range int32(4) {
		s.send(partition, "-absent")
	}
	first.wantMetric("records_total", before+2)
	close(proceed)

	second.wantMetric("claims_total", 2)
	sendToAll()
	equal(t, first.log.Count("lane claimed"), 4)
	second.stop()
	sendToAll()
	equal(t, first.log.Count("lane claimed"), 6)
}

// The first process is cut off within a transaction, and its session outlasts the test.
func TestStaticRestartTakesItsLanesAtOnce(t *testing.T) {
	s := newSite(t, 1)
	f := s.freezeAt(kmsg.EndTxn)
	o := Options{Instance: "one", SessionTimeout: 4 * maxWait, Client: f.options}
	s.start(o, s.echo).wantLog("lane claimed")
	f.armed.Store(true)
	s.send(0, "a")
	await(t, f.frozen)
	o.Client = nil
	s.start(o, s.echo)
	s.send(0, "b")
	s.wantOutput("a b")
}

// A coordinator returns its old assignment to a static member, whatever it now subscribes to.
func TestStaticRestartRunsANewStage(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			s := newSite(t, 1)
			s.create(s.out.Name(), 2)
			old := func(t *Topology) { Stage(t, "old", s.out, Whole, countKeys) }
			o := Options{SessionTimeout: 600 * time.Millisecond}
			if role == "follower" {
				s.start(o, old).wantLog("lane claimed")
			}
			o.Instance = "one"
			p := s.start(o, old)
			p.wantLog("lane claimed")
			p.stop()
			s.send(0, "a")
			s.start(o, func(t *Topology) {
				old(t)
				s.count(t)
			})
			s.wantTable(counts{"a": 1})
		})
	}
}

func TestDuplicateInstanceStopsTheOlderProcess(t *testing.T) {
	s := newSite(t, 1)
	o := Options{Instance: "one", SessionTimeout: 3 * time.Second}
	older := s.start(o, s.count)
	older.wantLog("lane claimed")
	s.start(o, s.count)
	wantError(t, older.wait(), "its own Options.Instance")
	s.send(0, "a")
	s.wantTable(counts{"a": 1})
}

// After a pause a lane may still use the member id that its own process has just replaced.
func TestOutdatedMemberIDDoesNotStopALane(t *testing.T) {
	s := newSite(t, 1)
	join := func() *kafka.Group {
		o := s.options(Options{})
		ignore := func(map[string][]int32) {}
		group, err := o.clientConfig().Join(kafka.GroupOptions{
			Name: s.name, Instance: "one", Topics: []string{s.in.Name()}, SessionTimeout: maxWait,
			Assigned: ignore, Revoked: ignore, Lost: ignore,
		})
		check(t, err)
		t.Cleanup(func() { group.Close(t.Context()) })
		eventually(t, nil, func() error { return group.Confirm(t.Context()) })
		return group
	}
	outdated := join()
	join()
	err := outdated.Confirm(t.Context())
	if !errors.Is(err, kerr.FencedInstanceID) || lane.IsFatal(err) {
		t.Errorf("got %v, want FENCED_INSTANCE_ID as an error that is retried", err)
	}
}

func TestSessionTimeoutThatTheBrokerRejectsStopsRun(t *testing.T) {
	s := newSite(t, 1)
	err := s.start(Options{SessionTimeout: 24 * time.Hour}, s.count).wait()
	wantError(t, err, "Options.SessionTimeout")
}
