package partition

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/vfs"
)

func TestWatch(t *testing.T) {
	n := open(t, vfs.NewMem(), topicConfig(t))
	p := n.lead()
	w := NewWaiter()
	notified := func() bool {
		select {
		case <-w:
			return true
		default:
			return false
		}
	}
	p.Watch(w)
	if notified() {
		t.Error("notified without a change")
	}
	mustProduce(t, p, spec{})
	mustProduce(t, p, spec{})
	if !notified() || notified() {
		t.Error("two appends must leave one pending notification")
	}
	if _, err := p.DeleteRecords(1); err != nil || !notified() {
		t.Error("no notification for a new log start offset", err)
	}
	_, changed := p.Committed()
	p.Resign(0)
	select {
	case <-changed:
	default:
		t.Error("Resign did not close the channel")
	}
	if !notified() {
		t.Error("no notification for Resign")
	}
	p.Unwatch(w)
	if err := n.Delete("t", 0); err != nil || notified() {
		t.Error("notified after Unwatch", err)
	}
}

func TestAwaitHW(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := open(t, vfs.NewMem(), topicConfig(t, "min.insync.replicas", "1"))
		p := n.lead()
		must(t, p.Lead(1, []int32{1, 2}, []int32{1, 2}))
		a, err := produce(t, p, spec{})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		if err := p.AwaitHW(ctx, a.LastOffset+1); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		if len(p.view.waiters) != 0 {
			t.Error("the canceled waiter is still registered")
		}
		done := make(chan error, 2)
		go func() { done <- p.AwaitHW(context.Background(), a.LastOffset+1) }()
		go func() { done <- p.AwaitHW(context.Background(), a.LastOffset+2) }()
		synctest.Wait()
		// Removing the other replica from the ISR commits the record.
		must(t, p.Lead(1, []int32{1, 2}, []int32{1}))
		must(t, <-done)
		must(t, n.Delete("t", 0))
		wantCode(t, <-done, kerr.UnknownTopicOrPartition)
	})
}

func TestFollowEndsLeadershipAndAdoptsTheEpoch(t *testing.T) {
	p := open(t, vfs.NewMem(), topicConfig(t)).lead()
	mustProduce(t, p, spec{})
	must(t, p.Follow(3))
	_, err := produce(t, p, spec{})
	wantCode(t, err, kerr.NotLeaderForPartition)
	wantCode(t, p.Follow(2), kerr.FencedLeaderEpoch)
	wantCode(t, p.Lead(2, []int32{1}, []int32{1}), kerr.FencedLeaderEpoch)
	r := ReadRequest{MaxBytes: 999, CurrentLeaderEpoch: 3, LastFetchedEpoch: -1, AnyReplica: true}
	if batches, _, err := read(t, p, r); err != nil || len(batches) != 1 {
		t.Error(len(batches), err)
	}
	r.CurrentLeaderEpoch = 0
	_, _, err = read(t, p, r)
	wantCode(t, err, kerr.FencedLeaderEpoch)
}
