package sim

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol/report"
	"oncelog/tests/workload"
)

const (
	sourceHosts     = 10 // the ids of the source's nodes begin above it
	mirrorFaultTime = 12 * time.Second
)

// limitToMirror keeps the options that need neither the other workloads nor the operator.
func (s *sim) limitToMirror() {
	kept := []string{
		"mirror", "flush", "compaction", "tombstones", "snapshots", "long-polls", "new-copies",
		"limits", "renames", "lost-tail", "lost-dir",
	}
	for _, o := range options() {
		s.on[o.name] = s.on[o.name] && (o.inject != nil || slices.Contains(kept, o.name))
	}
	if s.on["new-copies"] || s.on["limits"] {
		// Their copies take longer than tombstones would stay.
		s.on["compaction"] = true
		s.on["tombstones"] = false
	}
	s.size = cmp.Or(*nodesFlag, pick(s.namedStream(fmt.Sprint("size ", s.first)), 3, 3, 3, 1))
	if s.on["lost-dir"] && s.first == 0 {
		s.size = 1
	}
}

// A takeover is a run in which the cluster mirrors a source and then takes over its clients.
type takeover struct {
	*workloads
	source    *sim
	successor *sim               // see replaceSource; may be nil
	endSource context.CancelFunc // ends the source's faults
	rng       *rand.Rand
	chain     *workload.Chain
	faults    sync.WaitGroup
	pause     atomic.Int64 // see workload.ChainOptions
	filling   context.CancelFunc

	slowLink    bool      // an attempt at a cutover takes a quarter of maxWait
	idleCleaner bool      // the source compacts nothing
	wentBack    time.Time // to which the source was put back, or zero
	keepAll     bool      // in the first attempt of a forced promotion
	consented   bool      // that attempt was refused, and repeated with --accept-loss
	cut         time.Time // of a forced promotion that has returned to a consistent point
	lastChecks  []func()  // of the promoted mirror
}

func (w *workloads) runMirror() {
	x := &takeover{workloads: w, rng: w.namedStream("takeover")}
	x.newSource()
	x.net.singleMarkers = oneIn(x.rng, 2) // for transaction version 1
	if x.startSource() {
		sleep(x.ctx, upTo(x.rng, pick(x.rng, 0, 4*time.Second)))
		if x.startNodes() {
			x.healthy = x.takeOver()
		}
		x.chain.Close()
	}
	x.cancel()
	x.faults.Wait()
	x.running.Wait()
	x.running.Go(x.source.shutDown)
	if x.successor != nil {
		x.running.Go(x.successor.shutDown)
	}
	x.shutDown()
	x.running.Wait()
	x.checkStarts()
	for tp, end := range x.ends {
		if _, err := x.agreedLog(tp, partitionOf(x.final, tp).Replicas, end); err != nil {
			x.failf("%v: %v", tp, err)
		}
	}
}

func onSource(host int) bool { return host > sourceHosts && host < operatorHost }

func onLink(r route) bool { return r.dialer < sourceHosts && (onSource(r.from) || onSource(r.to)) }

func (x *takeover) clientFor(name string, oldProtocol bool) []kgo.Opt {
	w := x.newWorker(name)
	if oldProtocol {
		x.unrepeated = append(x.unrepeated, w.stack.host)
		x.source.unrepeated = x.unrepeated
	}
	return append(w.commonOptions(), kgo.FetchMaxWait(time.Second))
}

// disturbLink stalls the link, or leads it to the mirror itself.
func (x *takeover) disturbLink(d time.Duration) {
	rng := x.namedStream("link")
	for end := time.Now().Add(d); sleep(x.source.ctx, upTo(rng, d)) && !passed(end); {
		r := rule{stall: true}
		node := pick(rng, x.source.nodes()...).id
		if oneIn(rng, 3) {
			r = rule{redirect: x.anyBroker(rng)}
			x.net.reset(node)
		}
		all := oneIn(rng, 2)
		lasts := upTo(rng, 4*time.Second)
		r.matches = func(r route) bool { return onLink(r) && (all || r.touches(node)) }
		r.until = time.Now().Add(lasts)
		x.trace.notef("fault: the link (all: %t, node %d, redirect %d), %v", all, node, r.redirect,
			lasts)
		x.net.add(r)
		sleep(x.source.ctx, lasts)
	}
}

// hurry lets the clients commit often, until that shows in the cut. One coordinator answers late
// meanwhile, so that a pass of a sample sees the brokers at different times.
func (x *takeover) hurry() {
	const most = 5 * time.Second
	began := time.Now()
	x.pause.Store(int64(pick(x.rng, 50*time.Millisecond, 100*time.Millisecond)))
	defer x.pause.Store(int64(time.Second))
	shard := topicPartition{cluster.TransactionState, x.rng.Int32N(coordinators)}
	if far := partitionOf(x.source.image(), shard); far != nil && !oneIn(x.rng, 4) {
		x.net.add(rule{
			matches: func(r route) bool {
				return onLink(r) && r.to == int(far.Leader) && r.key == kmsg.ListOffsets
			},
			until: began.Add(most), distance: 220 * time.Millisecond,
		})
	}
	for sleep(x.ctx, upTo(x.rng, time.Second/2)) && time.Since(began) < most {
		x.net.mu.Lock()
		spent := len(x.net.packets) > maxPackets*2/3
		x.net.mu.Unlock()
		if m, _ := x.status(); spent || m.Cut.After(began) {
			return
		}
	}
}

// takeOver reports whether the promoted mirror has settled.
func (x *takeover) takeOver() bool {
	directed := x.on["new-copies"] || x.on["limits"] || x.on["renames"] || x.on["lost-tail"] ||
		x.on["lost-dir"]
	dies := !oneIn(x.rng, 3) || directed
	calm := oneIn(x.rng, 2) || directed
	x.trace.notef("the source dies: %t; after the faults: %t", dies, calm)
	known := !oneIn(x.rng, 6) && x.eventually("a cut is known", x.checkCut)
	x.checkLedgerDurable()
	x.commitAhead()
	x.faults.Go(func() { (&nemesis{sim: x.source, rng: x.stream(3)}).run(mirrorFaultTime) })
	x.faults.Go(func() { (&nemesis{sim: x.sim, rng: x.stream(2)}).run(mirrorFaultTime) })
	x.faults.Go(func() { x.disturbLink(mirrorFaultTime) })
	sleep(x.ctx, upTo(x.rng, mirrorFaultTime-4*time.Second))
	if calm {
		x.faults.Wait()
		x.eventually("a recent cut is known", x.checkCut)
	}
	quiet := dies && calm && oneIn(x.rng, 2) || directed
	switch {
	case x.idleCleaner:
		x.raiseLag()
	case x.on["limits"] && oneIn(x.namedStream("outages"), 4):
		pick(x.rng, x.ageRecords, x.trimBeyondCopy)()
	case x.on["limits"]:
		pick(x.namedStream("limits"), x.lowerLag, x.lowerLag, x.compactUnseen, x.cutOffBroker,
			x.cutOffBroker)()
	case x.on["new-copies"]:
		pick(x.rng, x.holdCopy, x.holdCopy, x.failInInstall, x.putBackBehindGap)()
	case x.on["renames"]:
		x.renameTopic()
	case x.on["lost-tail"]:
		x.loseTail()
	case x.on["lost-dir"]:
		x.loseDirectory()
	case quiet && x.on["tombstones"]:
		x.interruptRecopy()
	case quiet:
		pick(x.rng, x.putSourceBack, x.putSourceBack, x.forkReplicas, x.dropTopic, x.replaceTopic,
			x.undoDeletion)()
	case dies:
		x.hurry()
	}
	x.filling()
	disturbed := calm && !quiet && oneIn(x.rng, 2) // Faults hit the promotion.
	if disturbed {
		x.faults.Go(func() { (&nemesis{sim: x.sim, rng: x.stream(4)}).run(4 * time.Second) })
	}
	var p report.Promotion
	if dies {
		// A log that is copied anew has no cut.
		p = x.force((calm || known) && !x.on["tombstones"], known && oneIn(x.rng, 4))
	} else {
		x.moveClients()
		p, _ = x.promote(report.Promote{StillMillis: 1000})
	}
	promoted := time.Now()
	if calm && !disturbed && p.Phase == report.MirrorPromoted {
		x.checkDurable()
	}
	x.faults.Wait()
	if x.ctx.Err() != nil || p.Phase != report.MirrorPromoted {
		return false
	}
	for _, check := range x.lastChecks {
		check()
	}
	if p.Forced && p.Cut.IsZero() { // transactions may be torn
		x.chain.Close()
		x.checkNotAhead(p)
		return x.settleReplicas()
	}
	if p.Forced {
		if !x.wentBack.IsZero() && x.wentBack.Before(p.Cut) {
			p.Cut = x.wentBack
		}
		return x.settleChain(workload.Loss{From: p.Cut, To: promoted}) && x.settleReplicas()
	}
	return x.settleChain(workload.Loss{}) && x.settleReplicas() && x.compareWithSource()
}

func (x *takeover) status() (m report.Mirror, err error) {
	req := report.Query{Kind: report.KindMirror}.Request()
	resp, err := ask[*kmsg.DescribeClusterResponse](x.sim, x.anyBroker(x.rng), req)
	if err == nil {
		err = report.Read(resp, &m)
	}
	return m, err
}

func (x *takeover) checkCut() error {
	m, err := x.status()
	// A producer of version 1 gets its anchor only from a sample during which it commits nothing.
	x.pause.Store(int64(time.Second))
	// And over a slow link, the source may compact a busy log before the next fetch arrives.
	if strings.Contains(m.NoCut, "cannot be matched") ||
		strings.Contains(m.NoCut, "before they were copied") {
		x.pause.Store(int64(4 * time.Second))
	}
	x.followAdvice(m)
	if err == nil && (m.Cut.IsZero() || m.CutAgeMillis > 3000 || len(m.Problems) > 0) {
		return fmt.Errorf("%+v", m)
	}
	return err
}

// followAdvice repeats the deletions if the status asks for that, because a crash of the source has
// undone one. Until then no point follows, and so no new copy is installed.
func (x *takeover) followAdvice(m report.Mirror) {
	if strings.Contains(fmt.Sprint(m.Problems), "where the copy starts") {
		x.repeatDeletions()
	}
}

// moveClients points the source's addresses at the mirror, for the clients alone.
func (x *takeover) moveClients() {
	x.trace.notef("the clients move")
	for i, n := range x.source.nodes() {
		x.net.add(rule{
			matches:  func(r route) bool { return r.dialer >= clientHost && r.to == n.id },
			redirect: i%x.size + 1, until: time.Now().Add(forever),
		})
	}
	for host := clientHost; host < clientHost+x.hosts; host++ {
		x.net.reset(host)
	}
}

// force ends the source for good, and promotes the mirror. The clients may keep their state.
func (x *takeover) force(hasCut, replaced bool) report.Promotion {
	x.trace.notef("the source dies")
	x.source.over.Store(true)
	x.returned = true
	x.endSource()
	powerLoss := oneIn(x.rng, 2)
	restarts := oneIn(x.rng, 2)
	for _, n := range x.source.nodes() {
		n.process.Load().end(ending{powerLoss: powerLoss, downtime: func() {}})
	}
	died := time.Now()
	if !restarts || replaced {
		x.moveClients()
	}
	if replaced {
		x.replaceSource()
	}
	sleep(x.ctx, upTo(x.rng, pick(x.rng, 0, 4*time.Second))) // the mirror compacts meanwhile
	p, refusal := x.promote(report.Promote{Force: true, KeepAll: x.keepAll})
	if strings.Contains(fmt.Sprint(refusal), "--accept-loss") {
		x.consented = true
		x.trace.notef("the promotion is refused: %v", refusal)
		p, refusal = x.promote(report.Promote{Force: true, KeepAll: x.keepAll, AcceptLoss: true})
	}
	hasCut = hasCut && x.recopies.Load() == 0 &&
		!(x.skipped.Load() && strings.Contains(fmt.Sprint(refusal), "point is lost"))
	if refusal != nil && !hasCut {
		x.trace.notef("the promotion is refused: %v", refusal)
		p, refusal = x.promote(report.Promote{Force: true, KeepAll: true, AcceptLoss: true})
	}
	if refusal != nil && (hasCut || x.image().Mirror().SourceID != "") {
		x.failf("the promotion is refused: %v", refusal)
	}
	x.cut = p.Cut
	x.trace.notef("the cut is %v old", died.Sub(p.Cut))
	if restarts {
		x.chain.Restart()
		x.moveClients()
	}
	return p
}

// A refusedPromotion is the error of an attempt that need not be repeated.
type refusedPromotion struct{ error }

func (x *takeover) attempt(ctx context.Context, how report.Promote) (p report.Promotion, _ error) {
	resp, err := request[*kmsg.UnregisterBrokerResponse](ctx, x.operator, x.anyBroker(x.rng),
		report.Command{Op: report.OpPromote, Promote: how}.Request())
	err = failure(resp, err)
	if err == kerr.InvalidRequest {
		return p, refusedPromotion{errors.New(*resp.ErrorMessage)}
	}
	if err == nil {
		err = report.ReadResult(resp, &p)
	}
	return p, err
}

// promote repeats its attempts while faults last, and for maxWait afterwards, or twice as long
// over a slow link.
func (x *takeover) promote(how report.Promote) (p report.Promotion, refusal error) {
	attempt := func() (err error) {
		ctx, cancel := context.WithTimeout(x.ctx, 10*time.Second)
		defer cancel()
		p, err = x.attempt(ctx, how)
		if errors.As(err, new(refusedPromotion)) {
			refusal = err
			return nil
		}
		x.trace.notef("promote: %+v, %v", p, err)
		if err == nil && p.Phase != report.MirrorPromoted {
			err = fmt.Errorf("%v", p.Waiting)
		}
		if strings.Contains(fmt.Sprint(err), "where the copy starts") {
			x.repeatDeletions() // A crash of the source has undone one.
		}
		if x.recopies.Load() > 0 && strings.Contains(fmt.Sprint(err), "only --keep-all can") {
			// The source has died while a log was copied anew.
			refusal = err
			err = nil
		}
		return err
	}
	if x.await(attempt) != nil {
		x.faults.Wait()
		if !x.slowLink || x.await(attempt) != nil {
			x.eventually("the mirror is promoted", attempt)
		}
	}
	return p, refusal
}

func (x *takeover) settleChain(loss workload.Loss) bool {
	calm := time.Now()
	if !x.eventually("every client makes progress", func() error { return x.chain.Stalled(calm) }) {
		return false
	}
	x.chain.Drain()
	opts := append(x.clientFor("checker", false), kgo.SeedBrokers(x.addresses()...))
	check := func() error { return x.chain.Check(x.ctx, loss, opts...) }
	sleep(x.ctx, 3*time.Second) // for the copiers
	return x.eventually("the chain is exact", check)
}

func (x *takeover) settleReplicas() bool {
	x.chain.Close()
	return x.awaitWhole("the ISRs are full") &&
		x.eventually("all replicas serve the same", func() (err error) {
			x.views, err = x.compareReplicas()
			if err == nil {
				x.ends, err = x.stableEnds()
			}
			delete(x.ends, topicPartition{cluster.MirrorSamples, 0}) // it is trimmed and deleted
			x.final = x.image()
			return err
		})
}

// compareWithSource compares the mirror's copied batches with those that the source still has, and
// the last value of each key.
func (x *takeover) compareWithSource() bool {
	s := x.source
	return s.awaitWhole("the source recovers") && x.eventually("the copy is equal", func() error {
		for name, cuts := range x.final.Mirror().Cuts {
			for i, cut := range cuts {
				if err := x.compareCopy(topicPartition{name, int32(i)}, cut.End); err != nil {
					return fmt.Errorf("%s-%d: %w", name, i, err)
				}
			}
		}
		return nil
	})
}

func (x *takeover) compareCopy(tp topicPartition, end int64) error {
	var logs [2][]byte
	start := x.source.history.deleted[tp]
	var values [2]map[string]string
	isLate := false // A request that was in flight has reached the source after the promotion.
	for i, s := range []*sim{x.source, x.sim} {
		disk := s.node(partitionOf(s.image(), tp).Leader).process.Load().disk
		batches, _ := s.readLog(disk, tp)
		values[i] = map[string]string{}
		if n := len(batches); i == 0 && n > 0 {
			isLate = batches[n-1].Header().LastOffset() >= end
		}
		for _, b := range batches {
			if base := b.Header().BaseOffset; base < start || base >= end {
				continue
			}
			logs[i] = append(logs[i], b...)
			for records := b.Records(1 << 20); tp.topic == keyedTopic && records.Next(); {
				r := records.Record()
				values[i][string(r.Key)] = string(r.Value)
				if r.Value == nil {
					delete(values[i], string(r.Key))
				}
			}
		}
	}
	if isLate { // Its record may have replaced the last copied one of a key.
		maps.DeleteFunc(values[1], func(key, _ string) bool { return values[0][key] == "" })
	}
	switch {
	case !x.compacted(tp) && !bytes.Equal(logs[0], logs[1]):
		return errors.New("the bytes differ")
	case fmt.Sprint(values[0]) != fmt.Sprint(values[1]):
		return fmt.Errorf("the source has %v, and the mirror %v", values[0], values[1])
	}
	return nil
}
