package cluster

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Feature is a feature that this broker supports, with its range of levels.
type Feature struct {
	Name     string
	Min, Max int16
}

// Names of features.
const (
	GroupVersion   = "group.version"   // 1: consumer groups (KIP-848)
	ShareVersion   = "share.version"   // 1: share groups (KIP-932); 2: their DLQs (KIP-1191)
	StreamsVersion = "streams.version" // 1: streams groups (KIP-1071)

	// ELRVersion is always at level 1: eligible leader replicas (KIP-966). It is not stored, so it
	// keeps no earlier release out of the cluster.
	ELRVersion = "eligible.leader.replicas.version"

	// KRaftVersion is at level 1 if the voters change by request (KIP-853). It is not among the
	// Features, because it is never enabled without an operator, and never disabled.
	KRaftVersion = "kraft.version"

	metadataVersion    = "metadata.version"
	transactionVersion = "transaction.version"
)

// features lists the implemented features, sorted by name. A new cluster starts at the highest
// levels. No level depends on another feature, because metadata.version is always at its highest.
var features = []Feature{
	{GroupVersion, 0, 1},
	{metadataVersion, 7, 33},
	{ShareVersion, 0, 2},
	{StreamsVersion, 0, 1},
	{transactionVersion, 0, 2},
}

// Features returns the supported features, sorted by name. The caller must not modify the slice.
func Features() []Feature { return features }

// Valid upgrade types of a feature update.
const (
	featureUpgrade         int8 = 1
	featureSafeDowngrade   int8 = 2
	featureUnsafeDowngrade int8 = 3
)

// UpdateFeatures handles an UpdateFeatures request.
func (c *Controller) UpdateFeatures(
	ctx context.Context, req *kmsg.UpdateFeaturesRequest,
) *kmsg.UpdateFeaturesResponse {
	err := c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		records, err := d.updateFeatures(req)
		if req.ValidateOnly {
			return nil, err
		}
		return records, err
	})
	resp := req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
	resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
	if err != nil || req.Version > 1 {
		return resp
	}
	for _, u := range req.FeatureUpdates {
		r := kmsg.NewUpdateFeaturesResponseResult()
		r.Feature = u.Feature
		r.ErrorMessage = new("NONE") // as in Kafka
		resp.Results = append(resp.Results, r)
	}
	return resp
}

// updateFeatures accepts either all updates of a request or none.
func (d *decider) updateFeatures(req *kmsg.UpdateFeaturesRequest) ([]record, error) {
	var records []record
	for i := range req.FeatureUpdates {
		u := &req.FeatureUpdates[i]
		kind := u.UpgradeType
		if req.Version == 0 {
			kind = featureUpgrade
			if u.AllowDowngrade {
				kind = featureSafeDowngrade
			}
		}
		if u.Feature == ELRVersion && u.MaxVersionLevel == 1 {
			continue
		}
		if err := d.checkFeature(u.Feature, u.MaxVersionLevel, kind); err != nil {
			return nil, reject(kerr.InvalidUpdateVersion,
				"The update failed for all features since the following feature had an error: %s",
				err.message)
		}
		if u.Feature == KRaftVersion {
			if u.MaxVersionLevel == 0 {
				continue
			}
			more, err := d.allowChanges(true)
			if err != nil {
				return nil, err
			}
			records = append(records, more...)
		} else if d.im.features[u.Feature] != u.MaxVersionLevel || d.im.neverHad(u.Feature) {
			records = append(records, featureRecord{u.Feature, u.MaxVersionLevel})
		}
	}
	return records, nil
}

// checkFeature returns a rejection if the feature cannot be set to level.
func (d *decider) checkFeature(name string, level int16, kind int8) *rejection {
	invalid := func(format string, args ...any) *rejection {
		reason := reject(kerr.InvalidUpdateVersion, format, args...)
		return reject(kerr.InvalidUpdateVersion, "Invalid update version %d for feature %s. %s",
			level, name, reason.message)
	}
	i := slices.IndexFunc(features, func(f Feature) bool { return f.Name == name })
	current := d.im.features[name]
	switch {
	case kind < featureUpgrade || kind > featureUnsafeDowngrade:
		return invalid("The controller does not support the given upgrade type.")
	case level < 0:
		return invalid("A feature version cannot be less than 0.")
	case name == ELRVersion:
		return invalid("Eligible leader replicas are always at level 1.")
	case name == KRaftVersion && level > 1:
		return invalid("Local controller %d only supports versions 0-1", d.nodeID)
	case name == KRaftVersion && level < current:
		return invalid("Can't downgrade the version of this feature.")
	case name == KRaftVersion:
	case i < 0 && level == 0:
		return invalid("Feature %s not found.", name)
	case i < 0:
		return invalid("Local controller %d does not support this feature.", d.nodeID)
	case level < features[i].Min || level > features[i].Max:
		return invalid("Local controller %d only supports versions %d-%d",
			d.nodeID, features[i].Min, features[i].Max)
	case level > current && d.lacking(name, level) != nil:
		return invalid("Broker %d does not support this feature.", d.lacking(name, level).ID)
	case level < current && kind == featureUpgrade:
		return invalid("Can't downgrade the version of this feature without setting the upgrade " +
			"type to either safe or unsafe downgrade.")
	case level < current && name == metadataVersion && kind == featureSafeDowngrade:
		return reject(kerr.InvalidUpdateVersion,
			"Unsupported metadata.version downgrade from %d to %d. "+
				"Refusing to perform the requested downgrade because it might delete metadata "+
				"information.", current, level)
	case level < current && name == metadataVersion:
		return reject(kerr.InvalidUpdateVersion,
			"Unsupported metadata.version downgrade from %d to %d. "+
				"Unsafe metadata downgrade is not supported in this version.", current, level)
	}
	return nil
}
