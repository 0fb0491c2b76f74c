package cluster

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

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

// holdsSegments reports whether a live broker has said so, or has said nothing to this controller.
func (m *manager) holdsSegments(im *Image, id int32) bool {
	b := im.Broker(id)
	if b == nil || b.Fenced || !im.hasTiers() {
		return false
	}
	s := m.c.sessions.find(b)
	return s.holding || s.declaration == nil
}

func holdingWait(id int32) report.Wait {
	return report.Wait{
		Node: id,
		Text: fmt.Sprintf("Node %d reads the objects of its tiered segments back before it leaves.",
			id),
		Remedy: `"oncelog backup" names those that remain; stop the node to give them up.`,
	}
}
