package cluster

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster/quorum"
	"oncelog/protocol/report"
)

// A broker checks the tiered segments of a removed replica before it deletes them, because they may
// be the last copy. So its removal from the cluster waits until its heartbeats say that it is done.

const holdingTag = featuresTag + 4

// DeclareHolding says in a heartbeat whether the broker may still have tiered segments. It must say
// so until it knows that it leaves, because the heartbeat may be older than a replica.
func DeclareHolding(req *kmsg.BrokerHeartbeatRequest, holding bool) {
	if holding {
		req.UnknownTags.Set(holdingTag, nil)
	}
}

func holdingOf(req *kmsg.BrokerHeartbeatRequest) (holding bool) {
	req.UnknownTags.Each(func(tag uint32, _ []byte) { holding = holding || tag == holdingTag })
	return holding
}

// hasTiers reports whether any partition has had a tier.
func (im *Image) hasTiers() bool {
	for range im.RemoteLogs() {
		return true
	}
	return false
}

func (im *Image) isUnfenced(id int32) bool {
	b := im.Broker(id)
	return b != nil && !b.Fenced
}

// mustReport reports whether a broker that is told to leave now is waited for even if it goes down.
// An operator who removes a broker that is already down gives up its disk.
func (im *Image) mustReport(id int32) bool {
	return im.level >= quorum.HistoryLevel && im.isUnfenced(id) && im.hasTiers()
}

// holdsSegments reports whether a broker that leaves has yet to say that it holds none.
func (m *manager) holdsSegments(im *Image, n nodeState) bool {
	if !im.isUnfenced(n.ID) {
		return n.Holding
	}
	s := m.c.sessions.find(im.Broker(n.ID))
	return (n.Holding || im.hasTiers()) && (s.holding || s.declaration == nil)
}

func holdingWait(im *Image, id int32) report.Wait {
	text := "Node %d reads the objects of its tiered segments back before it leaves."
	remedy := `"oncelog backup" shows what keeps it from that.`
	if !im.isUnfenced(id) {
		text = "Node %d went down before it had checked that the bucket has its tiered segments."
		remedy = fmt.Sprintf(`Start it. If its disk is lost, run "oncelog node uncordon %d" and `+
			"remove it again.", id)
	}
	return report.Wait{Node: id, Text: fmt.Sprintf(text, id), Remedy: remedy}
}
