package quota

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol"
)

// Each level overrides all later ones, and decides who shares a counter.
func TestLevels(t *testing.T) {
	levels := []struct {
		entity                   string
		usersShare, clientsShare bool
	}{
		{"user=a,client-id=x", false, false}, {"user=a,client-id", false, false},
		{"user=a", false, true},
		{"user,client-id=x", false, false}, {"user,client-id", false, false},
		{"user", false, true},
		{"client-id=x", true, false}, {"client-id", true, false},
	}
	f := newFixture(t)
	for i, l := range levels {
		f.set(l.entity, "producer_byte_rate", float64(i+1))
	}
	for i, l := range levels {
		find := f.current().byKind[produceBytes].find
		a := find(client{"a", "x"})
		users := find(client{"b", "x"}).owner == a.owner
		clients := find(client{"a", "y"}).owner == a.owner
		if a.limit != float64(i+1) || users != l.usersShare || clients != l.clientsShare {
			t.Errorf("%s: limit %v, shared by users %v, by clients %v",
				l.entity, a.limit, users, clients)
		}
		if !find(client{"a", ""}).limited {
			t.Errorf("%s: an empty client id escapes the default", l.entity)
		}
		f.set(l.entity, "producer_byte_rate", 0)
	}
	if f.current() != nil {
		t.Error("rules remain without a quota")
	}
}

// A consumer that always has more to read never exceeds its quota. As in Kafka, it gets less if few
// of its responses fit into a window.
func TestMeanFetchRate(t *testing.T) {
	const (
		limit   = 1000
		seconds = 3600
	)
	w := window{11, 1000}
	for size, share := range map[float64]float64{
		100: 0.99, 500: 0.95, 1000: 0.9, 6000: 0.49, 10100: 0.9, 15000: 0.99, 90000: 0.99,
	} {
		var r rate
		now := instant(0)
		sent := 0.0
		for now < seconds*1000 {
			throttle, send := chargeResponse(&r, w, now, size, limit)
			if send {
				sent += size
			}
			now += 1 + throttle.Milliseconds()
		}
		if mean := sent / float64(now) * 1000; mean < share*limit || mean > 1.01*limit {
			t.Errorf("responses of %v bytes: %.0f bytes/s", size, mean)
		}
	}
}

func requestOf(user string, body kmsg.Request) *network.Request {
	return &network.Request{
		Header:  protocol.RequestHeader{Key: body.Key(), Version: body.GetVersion(), ClientID: "x"},
		Session: &network.Session{Principal: "User:" + user},
		Body:    body, Received: time.Now(), Size: 100,
	}
}

// At 10%, a client may use one second at once.
func TestRequestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.opts.IsBroker = func(r *network.Request) bool { return senderOf(r).user == "broker" }
		f.set("user", "request_percentage", 10)
		for _, c := range []struct {
			user         string
			body         kmsg.Request
			busy, millis int32
		}{
			{"within", new(kmsg.MetadataRequest), 1000, 0},
			{"beyond", new(kmsg.MetadataRequest), 1050, 500},
			{"far beyond", new(kmsg.MetadataRequest), 5000, 1000},
			{"admin", new(kmsg.CreateTopicsRequest), 5000, 0},
			{"no acks", new(kmsg.ProduceRequest), 5000, 0},
			{"broker", &kmsg.FetchRequest{ReplicaID: 2}, 5000, 0},
			{"no broker", &kmsg.FetchRequest{ReplicaID: 2}, 5000, 1000},
		} {
			resp := c.body.ResponseKind()
			f.Handle(requestOf(c.user, c.body), func(*network.Request) network.Pending {
				time.Sleep(time.Duration(c.busy) * time.Millisecond)
				return network.Respond(resp)
			})
			if got, _ := resp.(throttled).Throttle(); got != c.millis {
				t.Errorf("%s: throttled for %d ms, want %d", c.user, got, c.millis)
			}
		}
		fetch := f.Fetch(requestOf("no broker", &kmsg.FetchRequest{ReplicaID: -1}))
		if throttle, send := fetch.Charge(1, time.Now()); send || throttle != time.Second {
			t.Errorf("fetch: throttled for %v, sent %v", throttle, send)
		}
	})
}

func noResponse(*network.Request) network.Pending { return network.Pending{} }

func TestConcurrentChargesSurviveChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set("user", "producer_byte_rate", 1000)
		var wg sync.WaitGroup
		for i := range 4 {
			wg.Go(func() {
				for j := range 50 {
					f.Handle(requestOf("a", new(kmsg.ProduceRequest)), noResponse)
					f.set("user=b", "producer_byte_rate", float64(i+j))
				}
			})
		}
		wg.Wait()
		if got := f.step([]string{"produce", "a", "x", "0"}); got != 10*time.Second {
			t.Errorf("20,000 bytes: throttled for %v", got)
		}
	})
}

func BenchmarkHandle(b *testing.B) {
	f := newFixture(b)
	r := requestOf("a", &kmsg.ProduceRequest{Acks: 1})
	run := func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			f.Handle(r, noResponse)
		}
	}
	b.Run("none", run)
	f.set("user", "producer_byte_rate", 1e15)
	b.Run("bytes", run)
}
