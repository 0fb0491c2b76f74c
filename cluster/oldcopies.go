package cluster

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/prose"
)

// CheckOldCopy returns why a registered broker must not register with r, whose LogDirs are an old
// copy. No other replica could supply what they lack, or the copy is about to take the place of an
// original that may only be stopped.
func (im *Image) CheckOldCopy(r Registration) error {
	if names := im.onlyCopies(r, func(*Topic) bool { return true }); len(names) > 0 {
		return fmt.Errorf("node %d had the only complete copy of %s", r.BrokerID,
			prose.Abridge(names))
	}
	if address := im.movedFrom(r); address != "" {
		return fmt.Errorf("node %d has last run at %s", r.BrokerID, address)
	}
	return nil
}

// CheckMoveAfterCrash is like CheckOldCopy, for LogDirs that were not stopped cleanly. At another
// address they may be a snapshot, whose original has records that no other replica has. A topic
// that allows unclean elections accepts that risk.
func (im *Image) CheckMoveAfterCrash(r Registration, cfg *config.Broker) error {
	address := im.movedFrom(r)
	if address == "" {
		return nil
	}
	cfg = im.BrokerConfig(cfg, r.BrokerID)
	names := im.onlyCopies(r, func(t *Topic) bool {
		return !cfg.Topic(im.Config(kmsg.ConfigResourceTypeTopic, t.Name)).UncleanLeaderElection
	})
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("node %d has last run at %s, has not stopped cleanly, and had the only "+
		"complete copy of %s", r.BrokerID, address, prose.Abridge(names))
}

// onlyCopies returns the partitions of the chosen topics whose only complete replica is in the
// directories of r.
func (im *Image) onlyCopies(r Registration, chosen func(*Topic) bool) (names []string) {
	dirs := Broker{LogDirs: r.LogDirs}
	for t := range im.Topics() {
		if !chosen(t) {
			continue
		}
		for i, p := range t.Partitions {
			holders := union(union(p.ISR, p.ELR), p.LastKnownELR)
			if len(holders) == 0 {
				holders = p.Replicas
			}
			if slices.Equal(holders, []int32{r.BrokerID}) && dirs.canUse(p.Directory(r.BrokerID)) {
				names = append(names, fmt.Sprintf("%s-%d", t.Name, i))
			}
		}
	}
	return names
}

// movedFrom returns a printable address of a registered broker if r has none of its own addresses.
// Otherwise it returns "". A clone would keep one on loopback, or that of a load balancer.
func (im *Image) movedFrom(r Registration) string {
	known := addressesOf(im, r.BrokerID, "")
	kept := func(e Endpoint) bool { return slices.Contains(known, e.address()) }
	if len(known) == 0 || slices.ContainsFunc(r.Endpoints, kept) {
		return ""
	}
	return prose.Visible(known[0])
}
