package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/logdir"
	"oncelog/protocol"
)

// Like the events of sourcepast_test.go, these precede a forced promotion. The source changes how
// much a compacted topic keeps.

const (
	limitedTopic = "limited"
	lagSetting   = "min.compaction.lag.ms"
	longLag      = "3600000"
)

var limited = topicPartition{limitedTopic, 0}

func (x *takeover) createLimited(settings ...string) bool {
	s := x.source
	x.filling()
	x.keepAll = true
	settings = append(settings, "segment.ms=500", "min.cleanable.dirty.ratio=0")
	return s.eventually("a topic is created", func() error {
		_, err := s.create(s.firstBroker(), limitedTopic, settings...)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
}

// startLimited creates the topic, and writes a value that compaction would remove.
func (x *takeover) startLimited(lag string) bool {
	created := x.createLimited("cleanup.policy=compact", lagSetting+"="+lag)
	return created && x.writeLimited("old") && x.awaitLimited("old", true) && x.writeLimited("new")
}

func (x *takeover) writeLimited(value string) bool { return x.writeKeyed("key", value) }

func (x *takeover) writeKeyed(key, value string) bool {
	return x.source.eventually("a record is written", func() error {
		_, err := x.writeRecord(x.ctx, limited,
			protocol.Record{Key: []byte(key), Value: []byte(value)})
		return err
	})
}

func (x *takeover) setLimit(name, value string) bool {
	s := x.source
	x.trace.notef("the source sets %s=%s", name, value)
	return s.eventually("a setting is changed", func() error {
		return s.setConfig(s.firstBroker(), kmsg.ConfigResourceTypeTopic, limitedTopic, name, value)
	})
}

// awaitLimited waits until the mirror has or lacks a value. Meanwhile the log grows and rolls.
func (x *takeover) awaitLimited(value string, present bool) bool {
	return x.eventually("the mirror follows the source's settings", func() error {
		values, _ := x.copied(limited)
		if slices.Contains(values, value) == present {
			return nil
		}
		x.writeLimited("filler")
		m, _ := x.status()
		x.followAdvice(m)
		sleep(x.ctx, time.Second/2)
		return fmt.Errorf("%v has %q", limited, values)
	})
}

// restartSome kills some nodes of the mirror at a random time.
func (x *takeover) restartSome() {
	sleep(x.ctx, upTo(x.rng, 3*time.Second))
	for _, n := range x.nodes() {
		if oneIn(x.rng, 2) {
			n.process.Load().end(ending{downtime: x.downFor(time.Second)})
		}
	}
}

// lowerLag has the source compact a topic by mistake. The mirror must keep the old value, also
// after restarts and after its promotion.
func (x *takeover) lowerLag() {
	if !x.startLimited(longLag) || !x.awaitLimited("new", true) || !x.setLimit(lagSetting, "0") {
		return
	}
	x.restartSome()
	for range 12 {
		x.writeLimited("filler")
		sleep(x.ctx, time.Second/2)
	}
	// A leader that restarts finds that the source has compacted its end, and copies the log again.
	setAside := func(n *node) bool {
		return x.hasCopy(n.process.Load().disk, limited, 0, logdir.IsTruncatedName)
	}
	x.lastChecks = append(x.lastChecks, func() {
		sleep(x.ctx, 2*time.Second) // for the cleaner
		x.eventually("the postponed compaction has removed nothing", func() error {
			values, _ := x.copied(limited)
			if slices.Contains(values, "old") || slices.ContainsFunc(x.nodes(), setAside) {
				return nil
			}
			return fmt.Errorf("%v has only %q", limited, values)
		})
	})
}

// raiseLag needs a source whose cleaner is off. The mirror compacts the topic, until the source
// keeps more of it. The mirror must then get the old value back.
func (x *takeover) raiseLag() {
	if !x.startLimited("0") || !x.awaitLimited("old", false) {
		return
	}
	change := pick(x.rng, [2]string{lagSetting, longLag}, [2]string{"cleanup.policy", "delete"})
	if x.setLimit(change[0], change[1]) {
		x.restartSome()
		x.awaitLimited("old", true)
	}
}

// cutOffBroker has the source keep more, while one of its brokers hears only from the mirror. The
// mirror has no grace period, and must not return to the setting that this broker still reports.
func (x *takeover) cutOffBroker() {
	const (
		shortLag = "1800000"
		cutOff   = 50 * time.Second
	)
	s := x.source
	hasLag := func(want string) error {
		own := x.image().Config(kmsg.ConfigResourceTypeTopic, limitedTopic)
		if own[lagSetting] != want {
			return fmt.Errorf("the mirror has the settings %v", own)
		}
		return nil
	}
	if s.size == 1 || !x.startLimited(shortLag) || !x.awaitLimited("new", true) ||
		!x.eventually("the grace period is off", func() error {
			return x.setConfig(x.anyBroker(x.rng), kmsg.ConfigResourceTypeBroker, "",
				"mirror.deleted.topic.retention.ms", "0")
		}) {
		return
	}
	stale := s.first + s.size
	end := time.Now().Add(cutOff)
	x.trace.notef("node %d of the source is cut off", stale)
	x.net.add(rule{
		matches: func(r route) bool { return r.touches(stale) && onSource(r.dialer) },
		stall:   true, until: end,
	})
	if !x.setLimit(lagSetting, longLag) ||
		!x.eventually("the mirror keeps more", func() error { return hasLag(longLag) }) {
		return
	}
	// The others no longer list that broker. The director asks it only if they are slow.
	director := partitionOf(x.image(), topicPartition{cluster.MirrorSamples, 0}).Leader
	x.net.add(rule{
		matches: func(r route) bool {
			return onLink(r) && r.from == int(director) && r.to != stale && r.key == kmsg.Metadata
		},
		until: end, distance: 2500 * time.Millisecond,
	})
	for !passed(end) && sleep(x.ctx, time.Second/2) {
		if hasLag(shortLag) == nil {
			x.failf("the mirror has returned to the setting of node %d", stale)
			return
		}
	}
	x.eventually("a recent cut is known", x.checkCut)
}

// compactUnseen has the source compact a topic while the link is down, and then fill it again. Only
// the copy is above the size limit then. Retention must not delete the first key from it.
func (x *takeover) compactUnseen() {
	fill := func() {
		for range 10 {
			x.writeLimited(strings.Repeat("x", 500))
			sleep(x.ctx, time.Second/2)
		}
	}
	if !x.createLimited("retention.bytes=9500") || !x.writeKeyed("first", "kept") {
		return
	}
	fill()
	if !x.writeLimited("before") || !x.awaitLimited("before", true) {
		return
	}
	x.net.add(rule{matches: onLink, stall: true, until: time.Now().Add(8 * time.Second)})
	x.setLimit("cleanup.policy", "compact")
	sleep(x.ctx, 4*time.Second)
	x.setLimit("cleanup.policy", "delete")
	fill()
	x.restartSome()
	if !x.writeLimited("after") || !x.awaitLimited("after", true) {
		return
	}
	leader := x.source.node(partitionOf(x.source.image(), limited).Leader)
	batches, _ := x.source.readLog(leader.process.Load().disk, limited)
	if len(batches) == 0 || batches[0].Header().BaseOffset > 0 {
		return // The source has deleted the key itself.
	}
	x.lastChecks = append(x.lastChecks, func() {
		sleep(x.ctx, 3*time.Second) // for retention
		x.eventually("retention has removed no key that the source keeps", func() error {
			if values, _ := x.copied(limited); !slices.Contains(values, "kept") {
				return fmt.Errorf("%v has only %.20q", limited, values)
			}
			return nil
		})
	})
}
