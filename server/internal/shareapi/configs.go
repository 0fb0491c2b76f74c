package shareapi

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/partition"
	"oncelog/server/internal/handler"
	"oncelog/sharepartition"
)

// Configs resolves the settings of share groups, once for each state of the metadata. It is safe
// for concurrent use.
type Configs struct {
	Node  *handler.Node
	cache atomic.Pointer[resolved]
}

// resolved holds the settings of groups with overrides, so the metadata bounds its size.
type resolved struct {
	index   int64 // of the image
	broker  *config.Broker
	byGroup sync.Map // string -> sharepartition.Settings
}

// Settings returns the current settings of a group.
func (c *Configs) Settings(group string) sharepartition.Settings {
	im := c.Node.Image()
	broker := c.Node.Config()
	overrides := im.Config(kmsg.ConfigResourceTypeGroupConfig, group)
	shareVersion := im.Features()[cluster.ShareVersion]
	if len(overrides) == 0 {
		return settingsOf(&broker.Group(nil).Share, shareVersion)
	}
	r := c.cache.Load()
	if r == nil || r.index != im.Index || r.broker != broker {
		r = &resolved{index: im.Index, broker: broker}
		c.cache.Store(r)
	}
	if s, ok := r.byGroup.Load(group); ok {
		return s.(sharepartition.Settings)
	}
	s := settingsOf(&broker.Group(overrides).Share, shareVersion)
	r.byGroup.Store(group, s)
	return s
}

func settingsOf(g *config.ShareGroup, shareVersion int16) sharepartition.Settings {
	s := sharepartition.Settings{
		Limits: sharepartition.Limits{
			LockDuration:  time.Duration(g.RecordLockDurationMs) * time.Millisecond,
			DeliveryLimit: int16(g.DeliveryCountLimit),
			MaxLocks:      int64(g.PartitionMaxRecordLocks),
			Renewable:     g.RenewAcknowledge,
			DeadLetters:   g.DeadLetterTopic != "" && shareVersion >= 2,
		},
		Isolation: partition.ReadUncommitted, Reset: partition.LatestTimestamp,
		DeadLetterTopic: g.DeadLetterTopic, CopyDeadRecords: g.DeadLetterCopyRecord,
	}
	if g.ReadCommitted {
		s.Isolation = partition.ReadCommitted
	}
	if age, ok := g.ResetAgeMs(); ok {
		s.Reset = age
	} else if g.AutoOffsetReset == "earliest" {
		s.Reset = partition.EarliestTimestamp
	}
	return s
}
