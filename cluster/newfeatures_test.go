package cluster

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// earlierCluster returns a decider for the metadata of a release that lacked the groups' features.
func earlierCluster(t *testing.T, brokers ...int32) *decider {
	records := []record{clusterRecord{"c"}, featureRecord{metadataVersion, 33}}
	for _, id := range brokers {
		records = append(records, brokerRecord{broker: Broker{ID: id}})
	}
	d := &decider{im: mustReplay(t, emptyImage(), records...), static: testConfig(t), nodeID: 1}
	d.clustered = len(brokers) > 1
	if d.clustered {
		d.sessions = &sessions{byBroker: map[int32]*session{}}
	}
	return d
}

func setFeature(d *decider, name string, level int16) ([]record, error) {
	req := featureRequest(level, false)
	req.FeatureUpdates[0].Feature = name
	return d.updateFeatures(req)
}

// A single node enables new features when it starts. It leaves out one that an operator has
// disabled, also after a snapshot, and transaction.version, which every release had.
func TestSingleNodeEnablesNewFeaturesOnce(t *testing.T) {
	d := earlierCluster(t, 1)
	apply := func(records []record, err error) {
		noError(t, err)
		d.im, err = decodeSnapshot(encodeSnapshot(mustReplay(t, d.im, records...)))
		noError(t, err)
	}
	restart := func(life byte, want string) {
		t.Helper()
		apply(d.register(Registration{BrokerID: 1, ClusterID: "c", Incarnation: [16]byte{life}}))
		if got := fmt.Sprint(d.im.Features()); got != want {
			t.Errorf("start %d: %s, want %s", life, got, want)
		}
	}
	apply(setFeature(d, StreamsVersion, 0))
	restart(1, "map[group.version:1 metadata.version:33 share.version:2]")
	apply(setFeature(d, GroupVersion, 0))
	apply(setFeature(d, ShareVersion, 1))
	restart(2, "map[metadata.version:33 share.version:1]")
}

func TestClusterEnablesNewFeaturesWhenAllSupportThem(t *testing.T) {
	d := earlierCluster(t, 1, 2, 3)
	voters := []int32{1, 2, 3}
	beat := func(id int32, declare func(*kmsg.BrokerHeartbeatRequest)) {
		req := kmsg.NewPtrBrokerHeartbeatRequest()
		declare(req)
		d.sessions.of(d.im.Broker(id)).declaration = declarationOf(req)
	}
	waits := func(reason string, voters []int32) {
		t.Helper()
		if records := d.enableFeatures(voters); records != nil {
			t.Errorf("%s: %v", reason, records)
		}
	}
	beat(1, DeclareFeatures)
	beat(2, DeclareFeatures)
	waits("broker 3 is silent", voters)
	beat(3, func(r *kmsg.BrokerHeartbeatRequest) { r.UnknownTags.Set(featuresTag, []byte{9, 9}) })
	waits("broker 3 sends garbage", voters)
	beat(3, func(*kmsg.BrokerHeartbeatRequest) {})
	waits("broker 3 is of the earlier release", voters)
	_, err := setFeature(d, GroupVersion, 1)
	if _, text := codeAndMessage(err); text == nil || *text != "The update failed for all "+
		"features since the following feature had an error: Invalid update version 1 for feature "+
		"group.version. Broker 3 does not support this feature." {
		t.Errorf("update: %v", err)
	}
	d.im = mustReplay(t, d.im, d.fence(3)...)
	waits("broker 3 is stopped", voters)
	_, err = setFeature(d, GroupVersion, 1)
	noError(t, err)
	d.im = mustReplay(t, d.im, brokerRecord{broker: Broker{ID: 3}})
	waits("broker 3 has not sent a heartbeat since it registered", voters)
	beat(3, DeclareFeatures)
	waits("voter 4 has not registered", append(voters, 4))
	d.im = mustReplay(t, d.im, d.enableFeatures(voters)...)
	if got := fmt.Sprint(d.im.Features()); got !=
		"map[group.version:1 metadata.version:33 share.version:2 streams.version:1]" {
		t.Errorf("features %s", got)
	}
	waits("they are enabled", voters)
}
