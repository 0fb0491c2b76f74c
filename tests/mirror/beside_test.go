package mirror

import (
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/brokertest"
)

// In these tests, the source's address moves to a copy of it, while open connections stay.

// setEnd gives the topic orders another end.
func setEnd(resp kmsg.Response, end int64) {
	r, ok := resp.(*kmsg.ListOffsetsResponse)
	for i := 0; ok && i < len(r.Topics); i++ {
		if p := &r.Topics[i].Partitions[0]; r.Topics[i].Topic == "orders" && p.Offset > 0 {
			p.Offset = end
		}
	}
}

func TestIdleCopyOfTheSourceMovesNoPointAndGrantsNothing(t *testing.T) {
	source, mirror := startPair(t)
	var grants atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		setEnd(resp, 2)
		if r, ok := resp.(*kmsg.DescribeACLsResponse); ok && grants.Load() {
			grantOrders(r)
		}
	})
	mirror.awaitCutAfter(time.Now())
	source.run("produce orders <c <d", 0)
	mirror.await("mirror", 1, "orders.*no longer has what was copied below offset 4")
	grants.Store(true)
	mirror.await("mirror", brokertest.AnyCode, " 0 ACLs", "ACLs that allow more")
}

func TestCutoverComparesWithWhatTheAddressLeadsTo(t *testing.T) {
	source, mirror := startPair(t)
	source.fronts[0].divert(func(resp kmsg.Response) { setEnd(resp, 100) })
	mirror.run("mirror promote --timeout 5s", 1, "orders")
}

// The logs are equal when the right arrives, so only a new connection keeps later records away.
func TestRightFromACopyOfTheSourceMovesTheFetchersThere(t *testing.T) {
	source, mirror := startPair(t)
	var refuses atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		// An error makes the director's pool connect again.
		if r, ok := resp.(*kmsg.ListOffsetsResponse); ok && refuses.Swap(false) {
			r.Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
		}
	})
	mirror.awaitCutAfter(time.Now())
	var fetches atomic.Int64
	source.fronts[0].divert(func(resp kmsg.Response) {
		switch r := resp.(type) {
		case *kmsg.DescribeACLsResponse:
			grantOrders(r)
		case *kmsg.FetchResponse:
			fetches.Add(1)
		}
	})
	refuses.Store(true)
	mirror.await("mirror", brokertest.AnyCode, " 1 ACL")
	testenv.WaitFor(t, timeout, "a fetch reaches the copy",
		func() bool { return fetches.Load() > 0 })
}

// changeRecords makes the batches of a fetch differ from those that were copied.
func changeRecords(r *kmsg.FetchResponse) {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			if b := p.RecordBatches; len(b) > 0 {
				b[len(b)-2]++ // This is the last byte of the last value.
				end := 12 + binary.BigEndian.Uint32(b[8:])
				binary.BigEndian.PutUint32(b[17:],
					crc32.Checksum(b[21:end], crc32.MakeTable(crc32.Castagnoli)))
			}
		}
	}
}

func TestCopyOfTheSourceWithOtherRecordsGrantsNothing(t *testing.T) {
	source, mirror := startPair(t)
	var refuses atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.ListOffsetsResponse); ok && refuses.Swap(false) {
			r.Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
		}
	})
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Nodes[0].AllowErrors()
	source.fronts[0].divert(func(resp kmsg.Response) {
		switch r := resp.(type) {
		case *kmsg.DescribeACLsResponse:
			grantOrders(r)
		case *kmsg.FetchResponse:
			changeRecords(r)
		}
	})
	refuses.Store(true)
	mirror.await("mirror", 1, "no longer has what was copied", " 0 ACLs", "ACLs that allow more")
}

func TestRightsComeFromWhereTheRecordsDo(t *testing.T) {
	source, mirror := startPair(t)
	var breaks atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		switch r := resp.(type) {
		case *kmsg.DescribeACLsResponse:
			grantOrders(r)
		case *kmsg.FetchResponse:
			if breaks.Load() {
				runtime.Goexit() // This closes only the fetcher's connection.
			}
		}
	})
	mirror.await("mirror", brokertest.AnyCode, " 1 ACL")
	mirror.awaitCutAfter(time.Now())
	source.fronts[0].divert(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeACLsResponse); ok {
			r.ErrorCode = 0
		}
	})
	breaks.Store(true)
	mirror.await("mirror", brokertest.AnyCode, " 0 ACLs")
}

// forgetSession makes a broker seem not to know a session whose epoch it has refused.
func forgetSession(r *kmsg.FetchResponse) {
	if r.ErrorCode == kerr.InvalidFetchSessionEpoch.Code {
		r.ErrorCode = kerr.FetchSessionIDNotFound.Code
	}
}

// asOtherProcess makes a broker seem to know no session, until a fetcher has arrived there.
func asOtherProcess(hasArrived *atomic.Bool) func(kmsg.Response) {
	return func(resp kmsg.Response) {
		switch r, ok := resp.(*kmsg.FetchResponse); {
		case ok && r.SessionID != 0:
			hasArrived.Store(true)
		case ok && !hasArrived.Load():
			forgetSession(r)
		}
	}
}

// No setting changes, and the logs are equal. Only the session shows that this is another process.
func TestFetchersFollowTheDirectorToACopyOfTheSource(t *testing.T) {
	source, mirror := startPair(t)
	var refuses, hasMoved atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.ListOffsetsResponse); ok && refuses.Swap(false) {
			r.Topics[0].Partitions[0].ErrorCode = kerr.NotLeaderForPartition.Code
		}
	})
	mirror.awaitCutAfter(time.Now())
	source.fronts[0].divert(asOtherProcess(&hasMoved))
	refuses.Store(true)
	testenv.WaitFor(t, timeout, "a fetcher reaches the copy", hasMoved.Load)
	mirror.awaitCutAfter(time.Now())
}

func TestSourceWithSessionsForEachConnectionIsMirrored(t *testing.T) {
	source, mirror := startPair(t)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.FetchResponse); ok {
			forgetSession(r)
		}
	})
	mirror.awaitCutAfter(time.Now())
	mirror.await("mirror", brokertest.AnyCode, unchecked)
	mirror.await("mirror promote", 0, "without loss", unchecked)
}

const unchecked = "Not copied: a check that all connections"

// The source has restarted, and the fetcher still waits on a connection that nobody has closed.
func TestFetcherOnADeadConnectionLeavesTheSessionsChecked(t *testing.T) {
	source, mirror := startPair(t)
	var hangs, isWaiting, isBack atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		r, isFetch := resp.(*kmsg.FetchResponse)
		switch {
		case !hangs.Load():
		case isFetch && r.SessionID != 0:
			isWaiting.Store(true)
			<-t.Context().Done()
		case isWaiting.Load():
			runtime.Goexit() // This closes the director's connections.
		}
	})
	mirror.awaitCutAfter(time.Now())
	source.fronts[0].divert(asOtherProcess(&isBack))
	hangs.Store(true)
	testenv.WaitFor(t, timeout, "the fetcher has connected again", isBack.Load)
	mirror.awaitCutAfter(time.Now())
	if log := mirror.cluster.Nodes[0].Log(); strings.Count(log, "two processes") > 1 {
		t.Errorf("one dead connection has counted several times:\n%s", log)
	}
}

// With KAFKA_JARS, this shows that Kafka knows a session on each of its connections.
func TestOneSourceIsNotTakenForTwo(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	var known atomic.Bool
	source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		if ok && r.ErrorCode == kerr.InvalidFetchSessionEpoch.Code {
			known.Store(true)
		}
	})
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	testenv.WaitFor(t, timeout, "the source knows the session", known.Load)
	mirror.await("mirror promote", 0, "without loss")
	if log := mirror.cluster.Nodes[0].Log(); strings.Contains(log, "two processes") {
		t.Errorf("the mirror has connected again:\n%s", log)
	}
}

// asOtherQuorum makes a broker seem to have another controller.
func asOtherQuorum(resp kmsg.Response) {
	switch r, ok := resp.(*kmsg.DescribeQuorumResponse); {
	case !ok || r.ErrorCode != 0:
	case kafkaJars != "":
		r.Topics[0].Partitions[0].CurrentVoters[0].LastFetchTimestamp -= 60_000
	case report.ProcessIDOf(r) != "":
		req := new(kmsg.DescribeQuorumRequest)
		report.AskForProcessID(req)
		report.PutProcessID(req, r, "another")
	}
}

// The copy has the same epochs and metadata offsets. Only its controller's times and id differ.
func TestOneBrokerOfACopyPreventsACutover(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 3)
	source.createTopics(3, "orders")
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.awaitCutAfter(time.Now())
	source.fronts[1].point(source.backs[1], asOtherQuorum)
	mirror.await("mirror promote --dry-run --timeout 5s", 1, "different controllers")
	source.fronts[1].point(source.backs[1], func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeQuorumResponse); ok {
			r.ErrorCode = kerr.RequestTimedOut.Code
		}
	})
	mirror.run("mirror promote --dry-run --timeout 5s", 1)
	source.fronts[1].point(source.backs[1], nil)
	mirror.await("mirror promote", 0, "without loss")
}

// The copy advertises the bootstrap address as its broker's.
func TestRestartDoesNotMoveTheMirrorToACopy(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	name := newProxy(t, source.backs[0])
	mirror := startOncelog(t, 1, mirrorOf(t, []string{name.addr}))
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Nodes[0].Stop()
	var reads atomic.Int64
	name.point(source.backs[0], func(resp kmsg.Response) {
		asOtherQuorum(resp)
		advertise(name.addr)(resp)
		switch resp.(type) {
		case *kmsg.DescribeACLsResponse, *kmsg.FetchResponse:
			reads.Add(1)
		}
	})
	mirror.cluster.Nodes[0].Restart()
	mirror.awaitCutAfter(time.Now())
	mirror.await("mirror promote --dry-run --timeout 5s", 1, name.addr+".*one is a copy")
	if reads.Load() > 0 {
		t.Error("the mirror has read from the copy")
	}
	name.point("", nil)
	mirror.await("mirror promote", 0, "without loss")
}

// The original is out of reach for a while, so the mirror does move to the copy.
func TestFormerBrokerThatStillRunsPreventsACutover(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	name := newProxy(t, source.backs[0])
	mirror := startOncelog(t, 1, mirrorOf(t, []string{name.addr}))
	mirror.awaitCutAfter(time.Now())
	name.point(source.backs[0], advertise(name.addr))
	source.pointAt(nil)
	mirror.await("mirror", brokertest.AnyCode, "Not copied: what "+source.fronts[0].addr)
	mirror.awaitCutAfter(time.Now())
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	source.rewrite(asOtherQuorum)
	mirror.await("mirror promote --dry-run --timeout 5s", 1,
		source.fronts[0].addr+".*one is a copy")
	source.rewrite(func(kmsg.Response) { <-t.Context().Done() })
	mirror.run("mirror promote --dry-run --timeout 8s", 1)
	source.rewrite(nil) // Now it is only another address of the same broker.
	mirror.await("mirror promote", 0, "without loss", "Not copied: what "+source.fronts[0].addr)
}

func TestBrokerWithoutAControllerIsTakenForACopy(t *testing.T) {
	takeTurn(t)
	source := startSource(t, 3)
	source.createTopics(3, "orders")
	timeOut := func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeQuorumResponse); ok {
			r.ErrorCode = kerr.RequestTimedOut.Code
		}
	}
	source.fronts[1].point(source.backs[1], timeOut)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", brokertest.AnyCode, "different controllers")
	source.rewrite(timeOut) // The source has lost its controllers, and its brokers still serve.
	mirror.await("mirror promote", 0, "without loss")
}

// advertise makes the only broker seem to have an address.
func advertise(address string) func(kmsg.Response) {
	return func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.MetadataResponse); ok {
			r.Brokers[0].Port = int32(netip.MustParseAddrPort(address).Port())
		}
	}
}

func TestBootstrapAddressThatHangsIsNamedAndWatched(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	source.createTopics(1, "orders")
	name := newProxy(t, source.backs[0])
	mirror := startOncelog(t, 1, mirrorOf(t, []string{name.addr}))
	mirror.awaitCutAfter(time.Now())
	name.point(source.backs[0], func(kmsg.Response) { <-t.Context().Done() })
	mirror.await("mirror promote", 0, "Not copied: what "+name.addr+" has")

	// The source returns with another address.
	mirror.cluster.Nodes[0].AllowErrors()
	source.pointAt(nil)
	name.point(source.backs[0], advertise(name.addr))
	source.run("produce orders <late", 0)
	mirror.await("mirror", 1, "written on the source after the promotion")
}
