package groupapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/groupcoordinator"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// OffsetFetch (9), versions 1 to 10.
//
// Behavior
//   - Returns committed offsets. A partition without one gets -1 and no error, even if the
//     partition or the group does not exist.
//   - An offset belongs to a topic ID, so a recreated topic has none.
//   - A null topic list selects all committed offsets.
//   - With RequireStable, a partition with a pending transactional offset gets
//     UNSTABLE_OFFSET_COMMIT.
//   - The response reflects all earlier offset commits and waits until their records are committed.
//     It also waits for a read barrier, so that a deposed coordinator returns no outdated offset.
//
// Version notes: v1 reports group errors per partition. v2 adds the null topic list, v5 the leader
// epoch, v6 flexible encoding, v7 RequireStable, and v8 multiple groups. v9 adds the member ID and
// epoch, which classic groups ignore. v10 uses topic IDs: unknown IDs come last with
// UNKNOWN_TOPIC_ID, and deleted topics are omitted.

func (h *Handler) OffsetFetch(
	_ *network.Request, req *kmsg.OffsetFetchRequest,
) network.Pending {
	groups := req.Groups
	if req.Version < 8 {
		groups = []kmsg.OffsetFetchRequestGroup{groupOfOffsetFetch(req)}
	}
	fetches := make([]offsetFetch, len(groups))
	all := make(map[string]int) // first entry that selects all offsets of a group
	ready := true
	leadership := &handler.Confirmer{Node: h.Node}
	for i := range groups {
		f := &fetches[i]
		f.group = groups[i].Group
		f.first = i
		if groups[i].Topics == nil {
			if first, ok := all[f.group]; ok {
				f.first = first
				continue
			}
			all[f.group] = i
		}
		h.fetchOffsets(f, req, groups[i], leadership)
		ready = ready && f.Ready()
	}
	finish := func(ctx context.Context) kmsg.Response {
		resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
		budget := new(network.ResponseBudget)
		for i := range fetches {
			f := &fetches[i]
			if f.first < i {
				resp.Groups = append(resp.Groups, resp.Groups[f.first])
			} else {
				resp.Groups = append(resp.Groups, h.finishOffsetFetch(ctx, req, f))
			}
			budgeted := f.first < i || groups[i].Topics != nil
			if g := &resp.Groups[i]; budgeted && !budget.Spend(sizeOfOffsets(g)) {
				g.Topics = nil
				g.ErrorCode = handler.ErrorCode(handler.ErrResponseTooLarge)
			}
		}
		if req.Version < 8 {
			flattenOffsetFetch(req, resp)
		}
		return resp
	}
	if ready {
		return network.Respond(finish(context.Background()))
	}
	return network.Await(finish)
}

// An offsetFetch is the part of a request for one group.
type offsetFetch struct {
	group    string
	first    int                                  // index of the first identical entry
	rejected []kmsg.OffsetFetchResponseGroupTopic // unknown topics
	handler.Call[*kmsg.OffsetFetchResponseGroup]
	// again repeats the read if the image has changed since.
	again func() (handler.Call[*kmsg.OffsetFetchResponseGroup], bool)
}

// groupOfOffsetFetch converts a request before v8 to the multi-group form.
func groupOfOffsetFetch(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = req.Group
	if req.Topics != nil {
		g.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	}
	for i, t := range req.Topics {
		g.Topics[i].Topic = t.Topic
		g.Topics[i].Partitions = t.Partitions
	}
	return g
}

func (h *Handler) fetchOffsets(
	f *offsetFetch, req *kmsg.OffsetFetchRequest, g kmsg.OffsetFetchRequestGroup,
	leadership *handler.Confirmer,
) {
	if req.Version >= 10 {
		f.rejected = resolveTopicIDs(h.Image(), &g)
	}
	im := h.Image()
	shard, err := h.groupShard(g.Group)
	f.Err = cmp.Or(err, checkRestored(im, &g))
	if f.Err != nil {
		return
	}
	stable := req.Version >= 7 && req.RequireStable
	f.Op = groupcoordinator.SubmitOffsetFetch(shard, &g, stable)
	f.Confirm = leadership.Later(cluster.ConsumerOffsets, shard.Partition, shard.Epoch)
	f.Final = func(_ *kmsg.OffsetFetchResponseGroup, err error) bool { return err == nil }
	f.again = func() (c handler.Call[*kmsg.OffsetFetchResponseGroup], changed bool) {
		changed = h.Image() != im
		if changed {
			c.Err = checkRestored(h.Image(), &g)
		}
		if changed && c.Err == nil {
			c.Op = groupcoordinator.SubmitOffsetFetch(shard, &g, stable)
		}
		return c, changed
	}
}

// checkRestored makes a consumer wait for the offsets of a topic that is being restored. Without
// them, it would begin where auto.offset.reset says.
func checkRestored(im *cluster.Image, g *kmsg.OffsetFetchRequestGroup) error {
	for _, r := range im.Restores() {
		named := func(t kmsg.OffsetFetchRequestGroupTopic) bool { return t.Topic == r.Topic }
		if r.Phase == report.RestoringOffsets && slices.ContainsFunc(g.Topics, named) {
			return kerr.CoordinatorLoadInProgress
		}
	}
	return nil
}

// resolveTopicIDs sets the topic names in g. It removes unknown topics and returns their results.
func resolveTopicIDs(
	im *cluster.Image, g *kmsg.OffsetFetchRequestGroup,
) (rejected []kmsg.OffsetFetchResponseGroupTopic) {
	keep := g.Topics[:0]
	for _, t := range g.Topics {
		if known := im.TopicByID(t.TopicID); known != nil {
			t.Topic = known.Name
			keep = append(keep, t)
			continue
		}
		result := kmsg.OffsetFetchResponseGroupTopic{TopicID: t.TopicID}
		for _, p := range t.Partitions {
			result.Partitions = append(result.Partitions, noOffset(p, kerr.UnknownTopicID.Code))
		}
		rejected = append(rejected, result)
	}
	g.Topics = keep
	return rejected
}

func noOffset(partition int32, code int16) kmsg.OffsetFetchResponseGroupTopicPartition {
	return kmsg.OffsetFetchResponseGroupTopicPartition{
		Partition: partition, Offset: -1, LeaderEpoch: -1, Metadata: kmsg.StringPtr(""),
		ErrorCode: code,
	}
}

// finishOffsetFetch waits for the result of one group.
func (h *Handler) finishOffsetFetch(
	ctx context.Context, req *kmsg.OffsetFetchRequest, f *offsetFetch,
) kmsg.OffsetFetchResponseGroup {
	result, err := f.Await(ctx)
	if err == nil { // the barrier may have revealed a recreated topic
		if call, changed := f.again(); changed {
			result, err = call.Await(ctx)
		}
	}
	if err != nil {
		return kmsg.OffsetFetchResponseGroup{Group: f.group, ErrorCode: h.CodeOf(err)}
	}
	g := *result
	if req.Version >= 10 {
		g.Topics = withTopicIDs(h.Image(), g.Topics)
	}
	g.Topics = append(g.Topics, f.rejected...)
	return g
}

// withTopicIDs sets missing topic IDs. It drops deleted topics, which have none.
func withTopicIDs(
	im *cluster.Image, topics []kmsg.OffsetFetchResponseGroupTopic,
) []kmsg.OffsetFetchResponseGroupTopic {
	keep := topics[:0]
	for _, t := range topics {
		if t.TopicID == [16]byte{} {
			known := im.Topic(t.Topic)
			if known == nil {
				continue
			}
			t.TopicID = known.ID
		}
		keep = append(keep, t)
	}
	return keep
}

// flattenOffsetFetch converts a response to the single-group form before v8.
func flattenOffsetFetch(req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) {
	g := resp.Groups[0]
	resp.Groups = nil
	if g.ErrorCode != 0 {
		if req.Version >= 2 {
			resp.ErrorCode = g.ErrorCode
			return
		}
		for _, t := range req.Topics {
			result := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				result.Partitions = append(result.Partitions, noOffset(p, g.ErrorCode))
			}
			g.Topics = append(g.Topics, result)
		}
	}
	resp.Topics = make([]kmsg.OffsetFetchResponseTopic, len(g.Topics))
	for i, t := range g.Topics {
		result := &resp.Topics[i]
		result.Topic = t.Topic
		result.Partitions = make([]kmsg.OffsetFetchResponseTopicPartition, len(t.Partitions))
		for j, p := range t.Partitions {
			result.Partitions[j] = kmsg.OffsetFetchResponseTopicPartition(p)
		}
	}
}

// sizeOfOffsets estimates the encoded size of g.
func sizeOfOffsets(g *kmsg.OffsetFetchResponseGroup) int {
	n := 0
	for i := range g.Topics {
		n += 32 + len(g.Topics[i].Topic)
		for j := range g.Topics[i].Partitions {
			n += 24 + handler.SizeOf(g.Topics[i].Partitions[j].Metadata)
		}
	}
	return n
}
