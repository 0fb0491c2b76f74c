package cluster

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
)

// A cordoned log directory keeps its replicas and gets no new ones (KIP-1066). Only its broker can
// map the paths of cordoned.log.dirs to directory ids, so the broker reports them once it has
// applied its dynamic configs. Until then, a new registration keeps the cordons of the last.

const cordonedLogDirs = "cordoned.log.dirs"

// uncordoned returns the log directories that may get new replicas.
func (b *Broker) uncordoned() [][16]byte {
	if len(b.Cordoned) == 0 {
		return b.LogDirs
	}
	return slices.DeleteFunc(slices.Clone(b.LogDirs), func(dir [16]byte) bool {
		return slices.Contains(b.Cordoned, dir)
	})
}

// cordoned reports whether all log directories of b are cordoned.
func (b *Broker) cordoned() bool { return len(b.Cordoned) > 0 && len(b.uncordoned()) == 0 }

// SetCordons records the cordoned log directories of a single node. In a cluster, the heartbeats
// carry them.
func (c *Controller) SetCordons(ctx context.Context, brokerID int32, dirs [][16]byte) error {
	dirs = slices.Clone(dirs)
	return c.propose(ctx, func(d *decider) []record {
		return d.setCordons(d.im.Broker(brokerID), dirs)
	})
}

// setCordons returns the records that cordon exactly dirs of b, which may be nil. There are none
// while a node of an earlier release runs.
func (d *decider) setCordons(b *Broker, dirs [][16]byte) []record {
	if b == nil || slices.Equal(b.Cordoned, dirs) {
		return nil
	}
	level, err := d.requireLevel()
	if err != nil {
		return nil
	}
	return append(level, brokerChangeRecord{id: b.ID, epoch: b.Epoch, cordoned: notNil(dirs)})
}

// checkCordons validates a change of cordoned.log.dirs, after which a broker has the settings next.
func (d *decider) checkCordons(next *config.Broker, changed map[string]*string) error {
	if value := changed[cordonedLogDirs]; value == nil || strings.TrimSpace(*value) == "" {
		return nil
	}
	if d.clustered { // the broker has checked the paths with CheckBrokerConfigs
		_, err := d.requireLevel()
		return err
	}
	if err := next.CheckCordons(); err != nil {
		return reject(kerr.InvalidRequest, "requirement failed: %s", err.Error())
	}
	return nil
}
