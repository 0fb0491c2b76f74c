package cluster

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// A feature that a release adds is enabled without an operator, at its highest level, as soon as
// every node supports it. That happens once: a level that was ever set, 0 included, stays.
//
// The registrations cannot tell what the nodes support, because the controller of an earlier
// release stores them without their features. So each heartbeat declares them in a tagged field,
// which such a controller ignores: a list of name and highest level.

// featuresTag is far above the tags that Kafka assigns.
const featuresTag = 10000

// DeclareFeatures adds the features that this release supports to a heartbeat.
func DeclareFeatures(req *kmsg.BrokerHeartbeatRequest) {
	var w flex.Writer
	flex.WriteList(&w, features, func(f Feature) {
		w.Text(f.Name)
		w.Int16(f.Max)
	})
	req.UnknownTags.Set(featuresTag, w.Buf)
}

// declarationOf returns the highest levels that a heartbeat declares. The result is never nil.
func declarationOf(req *kmsg.BrokerHeartbeatRequest) map[string]int16 {
	levels := map[string]int16{}
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag != featuresTag {
			return
		}
		r := flex.Reader{Src: value}
		for range r.Count(3) {
			name := r.Text()
			level := r.Int16()
			if isFeature(name) && r.Err == nil {
				levels[name] = level
			}
		}
	})
	return levels
}

func isFeature(name string) bool {
	return slices.ContainsFunc(features, func(f Feature) bool { return f.Name == name })
}

// inEveryRelease reports whether all releases support the feature. If such a feature has no level,
// an operator has disabled it.
func inEveryRelease(name string) bool {
	return name == metadataVersion || name == transactionVersion
}

// neverHad reports whether the feature has never had a level in this cluster.
func (im *Image) neverHad(name string) bool {
	return im.features[name] == 0 && !inEveryRelease(name) && !slices.Contains(im.disabled, name)
}

// enableFeatures returns the records that enable the features which the cluster never had. It
// waits until every voter and every registered broker runs and supports the feature.
func (d *decider) enableFeatures(voters []int32) (records []record) {
	for _, f := range features {
		if d.im.neverHad(f.Name) && d.allRun(voters) && d.lacking(f.Name, f.Max) == nil {
			records = append(records, featureRecord{f.Name, f.Max})
		}
	}
	return records
}

func (d *decider) allRun(voters []int32) bool {
	return !slices.ContainsFunc(voters, func(id int32) bool { return d.im.Broker(id) == nil }) &&
		!slices.ContainsFunc(d.im.Brokers(), func(b *Broker) bool { return b.Fenced })
}

// lacking returns a running broker that does not support the level of a feature, or nil. Until its
// first heartbeat in this term, a broker counts as supporting only what the cluster has had before.
// A stopped broker is checked when it registers.
func (d *decider) lacking(name string, level int16) *Broker {
	if d.sessions == nil || inEveryRelease(name) {
		return nil
	}
	for _, b := range d.im.Brokers() {
		declared := d.sessions.of(b).declaration
		if !b.Fenced && declared[name] < level && (declared != nil || d.im.neverHad(name)) {
			return b
		}
	}
	return nil
}
