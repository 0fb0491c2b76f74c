package mirror

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// In these tests, a source that hides its internal topics stops listing a group.

// loseGroups makes a hiding source leave out the group g while the result is set. It then answers
// FindCoordinator with an error.
func loseGroups(source *site, refusal *kerr.Error) *atomic.Bool {
	lost := new(atomic.Bool)
	source.rewrite(func(resp kmsg.Response) {
		hideInternalTopics(resp)
		if !lost.Load() {
			return
		}
		switch r := resp.(type) {
		case *kmsg.ListGroupsResponse:
			r.Groups = slices.DeleteFunc(r.Groups,
				func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == "g" })
		case *kmsg.FindCoordinatorResponse:
			for i := range r.Coordinators {
				r.Coordinators[i].ErrorCode = refusal.Code
			}
		}
	})
	return lost
}

func TestOffsetsOutlastTheirOfflineCoordinator(t *testing.T) {
	source := startHiding(t)
	lost := loseGroups(source, kerr.CoordinatorNotAvailable)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 0, " 1 group")
	lost.Store(true)
	mirror.await("mirror promote --still 0s --timeout 1s", 1, "coordinator .* is offline")
	lost.Store(false)
	mirror.run("mirror promote", 0, "without loss")
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +1 `)
}

func TestCutoverWaitsForTheCoordinatorOfAnUnknownGroup(t *testing.T) {
	source := startHiding(t)
	source.run("kafka-consumer-groups --group other --topic orders --reset-offsets --to-offset 1 "+
		"--execute", 0)
	loseGroups(source, kerr.CoordinatorNotAvailable).Store(true)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote --still 0s --timeout 1s", 1, "coordinator .* is offline")
}

func TestOffsetsOutlastTheRightToReadThem(t *testing.T) {
	source := startHiding(t)
	lost := loseGroups(source, kerr.GroupAuthorizationFailed)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 0, " 1 group")
	lost.Store(true)
	mirror.await("mirror", 1, `1 group are not copied \(g\)`)
	mirror.await("consume __mirror_samples", 0, `"s":true`) // The ledger has that pass.
	source.killAll()
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	mirror.run("mirror promote --force --keep-all", 0, `1 group \(g\) are those`)
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +1 `)
}

func TestOffsetsGoWithTheirGroup(t *testing.T) {
	source := startHiding(t)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 0, " 1 group")
	source.run("kafka-consumer-groups --delete --group g", 0)
	mirror.run("mirror promote", 0, "without loss.* 0 groups")
	mirror.run("kafka-consumer-groups --list", 0, "^$")
}
