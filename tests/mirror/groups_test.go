package mirror

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/tests/workload"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// In these tests, a source that hides its internal topics reports the offsets of its groups.

// loseGroups makes a hiding source leave out the group g while the result is set. It then answers
// FindCoordinator with an error.
func loseGroups(source *site, refusal *kerr.Error) *atomic.Bool {
	lost := new(atomic.Bool)
	source.rewrite(func(resp kmsg.Response) {
		hideInternalTopics(resp)
		if lost.Load() {
			loseGroup(resp, refusal)
		}
	})
	return lost
}

func loseGroup(resp kmsg.Response, refusal *kerr.Error) {
	switch r := resp.(type) {
	case *kmsg.ListGroupsResponse:
		r.Groups = nil
	case *kmsg.FindCoordinatorResponse:
		for i := range r.Coordinators {
			r.Coordinators[i].ErrorCode = refusal.Code
		}
	}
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
	source.rewrite(func(resp kmsg.Response) {
		hideInternalTopics(resp)
		loseGroup(resp, kerr.CoordinatorNotAvailable)
		r, ok := resp.(*kmsg.MetadataResponse)
		for i := 0; ok && i < len(r.Topics); i++ {
			if *r.Topics[i].Topic == "__consumer_offsets" {
				r.Topics[i].ErrorCode = kerr.TopicAuthorizationFailed.Code
			}
		}
	})
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote --still 0s --timeout 1s", 1, "coordinator .* is offline")
}

const setOffset = "kafka-consumer-groups --group g --topic orders --reset-offsets --execute " +
	"--to-offset "

// withoutRecordsOf returns a rewriting by which a source refuses the fetches of a topic.
func withoutRecordsOf(source *site, topic string) func(kmsg.Response) {
	cl := workload.Brokers(source.direct).NewClient()
	defer cl.Close()
	details, err := kadm.NewClient(cl).ListTopicsWithInternal(source.t.Context(), topic)
	must(source.t, err)
	return func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && i < len(r.Topics); i++ {
			for j := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[j]
				if r.Topics[i].TopicID == details[topic].ID {
					p.ErrorCode = kerr.TopicAuthorizationFailed.Code
					p.RecordBatches = nil
				}
			}
		}
	}
}

// startStalled returns a hiding source and its mirror, which cannot copy the topic other.
func startStalled(t *testing.T) (source, mirror *site) {
	source = startHiding(t)
	source.createTopics(1, "other")
	mirror = startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume __mirror_samples", 0, `"t":"orders"`)
	mirror.cluster.Nodes[0].AllowErrors()
	refuse := withoutRecordsOf(source, "other")
	source.rewrite(func(resp kmsg.Response) {
		hideInternalTopics(resp)
		refuse(resp)
	})
	source.run("produce other <stuck", 0)
	return source, mirror
}

func TestOffsetsAreCopiedBesideABadPartition(t *testing.T) {
	source, mirror := startStalled(t)
	source.run(setOffset+"2", 0)
	mirror.await("consume __mirror_samples", 0, `"t":"orders","p":0,"o":2`)
	source.killAll()
	mirror.run("mirror promote --force --keep-all --accept-loss", 0)
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +2 `)
}

func TestOffsetDoesNotApplyToALaterTopic(t *testing.T) {
	source, mirror := startStalled(t)
	source.run("kafka-topics --delete --topic orders", 0)
	source.run("topic create orders", 0)
	source.run("produce orders <c <d", 0)
	mirror.await("consume orders", 0, "^c\nd\n$")
	source.killAll()
	mirror.run("mirror promote --force --keep-all --accept-loss", 0)
	mirror.run("consume orders -g g", 0, "^c\nd\n$")
}

func TestOffsetsStayUntilTheirTopicIsCopied(t *testing.T) {
	source := startHiding(t)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume __mirror_samples", 0, `"t":"orders"`)
	mirror.cluster.Nodes[0].AllowErrors()
	source.rewrite(withoutRecordsOf(source, "__consumer_offsets"))
	mirror.await("mirror", 1, "__consumer_offsets.*READ")
	mirror.await("mirror", 1, `It is (1\d|[2-9]\d)(\.\d)? ?s behind`) // The sample is long overdue.
	source.killAll()
	mirror.run("mirror promote --force --keep-all --accept-loss", 0)
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +1 `)
}

func TestSourceThatIsPutBackLowersNoOffset(t *testing.T) {
	source := startHiding(t)
	putBack := source.keepDisk()
	source.run("produce orders <c", 0)
	source.run(setOffset+"3", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("consume __mirror_samples", 0, `"t":"orders","p":0,"o":3`)
	putBack()
	mirror.await("consume __mirror_samples", 0, `"s":true`)
	source.killAll()
	mirror.run("mirror promote --force --keep-all --accept-loss", 0, `1 group \(g\) are earlier`)
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +3 `)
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
	mirror.run("mirror promote --force --keep-all", 0, `1 group \(g\) are earlier`)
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

func TestOffsetOfAnotherHistoryIsNotCopied(t *testing.T) {
	t.Parallel()
	t.Run("hidden", func(t *testing.T) { continueAnotherHistory(t, hideInternalTopics) })
	t.Run("shown", func(t *testing.T) { continueAnotherHistory(t, nil) })
}

// continueAnotherHistory puts a hiding source back, which from then on has the given rewriting.
func continueAnotherHistory(t *testing.T, rewrite func(kmsg.Response)) {
	source := startHiding(t)
	putBack := source.keepDisk()
	source.run("produce orders <c <d", 0)
	source.run("topic create late", 0)
	source.run("produce late <x <y", 0)
	source.run("consume late -g g -n 1", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("consume __mirror_samples", 0, `"t":"late"`, `"t":"orders"`)
	putBack()
	source.rewrite(rewrite)
	source.run("produce orders <other <other <other", 0)
	source.run(setOffset+"4", 0)
	mirror.await("consume __mirror_samples", 0, `"s":true`)
	source.killAll()
	mirror.run("mirror promote --force --keep-all --accept-loss", 0)
	mirror.run("consume orders -g g", 0, "^b\nc\nd\n$")
	mirror.run("consume late -g g", 0, "^y\n$")
}

func TestCopiedOffsetsReplaceTheReportedOnes(t *testing.T) {
	source, mirror := startStalled(t)
	source.rewrite(withoutRecordsOf(source, "other"))
	source.run(setOffset+"2", 0)
	mirror.await("consume __mirror_samples --last 1", 0, `"Offsets":null`)
	source.killAll()
	mirror.run("mirror promote --force --keep-all --accept-loss", 0)
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +2 `)
}

// The source leaves out an offset whose topic was deleted after the pass has listed it.
func TestOffsetOutlastsOneAnswerWithoutIt(t *testing.T) {
	source := startHiding(t)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume __mirror_samples", 0, `"t":"orders"`)
	mirror.cluster.Nodes[0].AllowErrors()
	var answers atomic.Int32
	source.rewrite(func(resp kmsg.Response) {
		hideInternalTopics(resp)
		r, ok := resp.(*kmsg.OffsetFetchResponse)
		if !ok {
			return
		}
		r.Groups[0].Topics = nil
		if answers.Add(1) > 1 {
			r.Groups[0].ErrorCode = kerr.CoordinatorLoadInProgress.Code
		}
	})
	mirror.await("consume __mirror_samples", 0, `"s":true`)
	source.killAll()
	mirror.run("mirror promote --force --keep-all", 0, `1 group \(g\) are earlier`)
	mirror.run("consume orders -g g", 0, "^b\n$")
}

func TestOffsetGoesAfterTwoAnswersWithoutIt(t *testing.T) {
	source := startHiding(t)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume __mirror_samples", 0, `"t":"orders"`)
	source.run("kafka-consumer-groups --delete --group g", 0)
	mirror.await("consume __mirror_samples --last 1", 0, `"Offsets":null`)
}
