package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// Group holds the resolved settings of one group: its overrides on top of the broker's settings. It
// is immutable and may be shared between groups. All durations are in milliseconds.
type Group struct {
	Consumer ConsumerGroup
	Share    ShareGroup
	Streams  StreamsGroup
}

// Membership holds the settings that consumer, share and streams groups each have.
type Membership struct {
	SessionTimeoutMs, HeartbeatIntervalMs int32
	AssignmentIntervalMs                  int32
	MaxSize                               int32
}

// ConsumerGroup holds the settings of a consumer group (KIP-848).
type ConsumerGroup struct {
	Membership
	Assignors          []string // "uniform" or "range"; the first is the default
	Upgrade, Downgrade bool     // the online migrations that are allowed
	RegexRefreshMs     int32
}

// ShareGroup holds the settings of a share group (KIP-932).
type ShareGroup struct {
	Membership
	RecordLockDurationMs, DeliveryCountLimit int32
	PartitionMaxRecordLocks                  int32
	InitializeRetryMs                        int32
	AutoOffsetReset                          string // earliest, latest or by_duration:PT…
	ReadCommitted, RenewAcknowledge          bool
	DeadLetterTopic                          string // "" for none
	DeadLetterCopyRecord                     bool
}

// ResetAgeMs returns the duration of an AutoOffsetReset by_duration, and reports whether it is one.
func (g *ShareGroup) ResetAgeMs() (millis int64, ok bool) {
	text, ok := strings.CutPrefix(strings.ToUpper(g.AutoOffsetReset), "BY_DURATION:P")
	if !ok {
		return 0, false
	}
	text = strings.NewReplacer("T", "", ",", ".").Replace(text)
	var seconds float64
	for i, unit := range []float64{24 * 3600, 3600, 60, 1} {
		if number, rest, found := strings.Cut(text, "DHMS"[i:i+1]); found {
			n, _ := strconv.ParseFloat(number, 64) // the syntax has been checked
			seconds += n * unit
			text = rest
		}
	}
	return int64(min(math.Round(seconds*1000), 1<<62)), true
}

// StreamsGroup holds the settings of a streams group (KIP-1071).
type StreamsGroup struct {
	Membership
	StandbyReplicas, InitialRebalanceDelayMs int32
	TaskOffsetIntervalMs                     int32
	AcceptableRecoveryLag                    int64
	RackAwareTags                            []string
}

// Group resolves the settings of a group with the given overrides. It ignores invalid and unknown
// overrides, and caps those that are outside the broker's bounds.
func (b *Broker) Group(overrides map[string]string) *Group {
	if len(overrides) > 0 {
		return groupSettings{b, overrides}.resolve()
	}
	if b.plainGroup.Load() == nil {
		b.plainGroup.CompareAndSwap(nil, groupSettings{b, nil}.resolve())
	}
	return b.plainGroup.Load()
}

// GroupProtocolEnabled reports whether group.coordinator.rebalance.protocols lists a protocol.
func (b *Broker) GroupProtocolEnabled(name string) bool {
	return slices.ContainsFunc(b.List("group.coordinator.rebalance.protocols"),
		func(p string) bool { return strings.EqualFold(p, name) })
}

type groupSettings struct {
	b         *Broker
	overrides map[string]string
}

func (s groupSettings) resolve() *Group {
	policy := strings.ToLower(s.b.String("group.consumer.migration.policy"))
	return &Group{
		Consumer: ConsumerGroup{
			Membership:     s.membership("consumer"),
			Assignors:      consumerAssignors(s.b.List("group.consumer.assignors")),
			Upgrade:        policy == "upgrade" || policy == "bidirectional",
			Downgrade:      policy == "downgrade" || policy == "bidirectional",
			RegexRefreshMs: int32(s.b.Int("group.consumer.regex.refresh.interval.ms")),
		},
		Share: ShareGroup{
			Membership:              s.membership("share"),
			RecordLockDurationMs:    s.bounded("share", "record.lock.duration.ms"),
			DeliveryCountLimit:      s.bounded("share", "delivery.count.limit"),
			PartitionMaxRecordLocks: s.bounded("share", "partition.max.record.locks"),
			InitializeRetryMs:       int32(s.b.Int("group.share.initialize.retry.interval.ms")),
			AutoOffsetReset:         s.get("share.auto.offset.reset").text,
			ReadCommitted:           s.get("share.isolation.level").text == "read_committed",
			RenewAcknowledge:        s.get("share.renew.acknowledge.enable").i != 0,
			DeadLetterTopic:         s.get("errors.deadletterqueue.topic.name").text,
			DeadLetterCopyRecord:    s.get("errors.deadletterqueue.copy.record.enable").i != 0,
		},
		Streams: StreamsGroup{
			Membership: s.membership("streams"),
			StandbyReplicas: int32(min(s.get("streams.num.standby.replicas").i,
				s.b.Int("group.streams.max.standby.replicas"))),
			InitialRebalanceDelayMs: int32(s.get("streams.initial.rebalance.delay.ms").i),
			TaskOffsetIntervalMs: int32(max(s.internal("streams.task.offset.interval.ms"),
				s.b.Int("group.streams.min.task.offset.interval.ms"))),
			AcceptableRecoveryLag: s.internal("streams.acceptable.recovery.lag"),
			RackAwareTags:         s.get("streams.rack.aware.assignment.tags").list,
		},
	}
}

// consumerAssignors returns the built-in assignors among names, which may be Java classes. Without
// any, it returns the default.
func consumerAssignors(names []string) (known []string) {
	const classes = "org.apache.kafka.coordinator.group.assignor."
	for _, name := range names {
		switch name {
		case "uniform", classes + "UniformAssignor":
			known = append(known, "uniform")
		case "range", classes + "RangeAssignor":
			known = append(known, "range")
		}
	}
	if known == nil {
		return []string{"uniform", "range"}
	}
	return known
}

func (s groupSettings) membership(groupType string) Membership {
	return Membership{
		SessionTimeoutMs:     s.bounded(groupType, "session.timeout.ms"),
		HeartbeatIntervalMs:  s.bounded(groupType, "heartbeat.interval.ms"),
		AssignmentIntervalMs: s.bounded(groupType, "assignment.interval.ms"),
		MaxSize:              int32(s.b.Int("group." + groupType + ".max.size")),
	}
}

func (s groupSettings) get(name string) setting {
	v, _ := s.b.topicSetting(groupKeys().find(name), s.overrides)
	return v
}

// bounded returns a setting whose overrides have both bounds, under their usual names.
func (s groupSettings) bounded(groupType, name string) int32 {
	v := s.get(groupType + "." + name)
	if v.source != DynamicTopic {
		return int32(v.i)
	}
	prefix := "group." + groupType
	return int32(min(max(v.i, s.b.Int(prefix+".min."+name)), s.b.Int(prefix+".max."+name)))
}

// internal returns a setting whose broker default is not one of its synonyms.
func (s groupSettings) internal(name string) int64 {
	if v := s.get(name); v.source == DynamicTopic {
		return v.i
	}
	return s.b.Int("group." + name)
}
