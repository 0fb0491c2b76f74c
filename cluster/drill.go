package cluster

import (
	"cmp"
	"errors"
	"slices"

	"oncelog/cluster/quorum"
	"oncelog/config"
)

// A drill is a recovered copy of a cluster that may still exist. Its metadata says so, for the
// nodes that join it too.
type drill struct {
	Originals []string `json:"originals"` // the addresses of the real brokers
}

// afterDrill returns the mark of a drill that begins with im, which may be a drill already.
func (im *Image) afterDrill() *drill {
	all := slices.Clone(im.DrillOriginals())
	for _, b := range im.Brokers() {
		for _, e := range b.Endpoints {
			all = append(all, e.address())
		}
	}
	slices.Sort(all)
	return &drill{slices.Compact(all)}
}

// DrillOriginals returns the addresses of the real brokers if the cluster is a drill, or nil.
func (im *Image) DrillOriginals() []string {
	if d := im.intentions.Drill; d != nil {
		return d.Originals
	}
	return nil
}

// CheckDrill returns an error if the cluster is a drill, and cfg has a bucket.
func (im *Image) CheckDrill(cfg *config.Broker) error {
	if im.intentions.Drill == nil {
		return nil
	}
	return checkDrillHasNoBucket(cfg)
}

// checkNewDrill returns an error if the real cluster could meet a copy, at its address or in a
// bucket.
func checkNewDrill(s *quorum.Stopped, im *Image, o *Options) error {
	controller, _ := o.Config.AdvertisedController()
	own := func(e Endpoint) bool {
		return slices.ContainsFunc(o.Config.AdvertisedListeners(), func(l config.Listener) bool {
			return l.Port == e.Port && cmp.Or(l.Host, controller.Host) == e.Host
		})
	}
	taken := slices.ContainsFunc(im.Brokers(),
		func(b *Broker) bool { return slices.ContainsFunc(b.Endpoints, own) })
	if s.FormerAddress() == "" || taken {
		return errors.New("a drill needs a copy of a dynamic quorum's controller, with other " +
			"addresses: the real nodes and clients may call this one")
	}
	return checkDrillHasNoBucket(o.Config)
}

// checkDrillHasNoBucket names both lines, because a joined node has them from its cluster.
func checkDrillHasNoBucket(cfg *config.Broker) error {
	if cfg.String("remote.log.storage.url") == "" {
		return nil
	}
	return errors.New(`a drill must not write to the cluster's bucket: add the lines ` +
		`"remote.log.storage.url=" and "backup.interval.ms=0" to this copy's settings`)
}
