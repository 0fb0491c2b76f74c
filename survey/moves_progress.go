package survey

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/protocol/report"
)

const (
	// rateWindow is the longest period over which rates are averaged, and minWindow the shortest.
	rateWindow = 10 * time.Second
	minWindow  = time.Second
	// stallWindow is how long a node may copy nothing before its reassignments count as stalled.
	stallWindow = 2 * time.Second
)

// The values of [MoveProgress.Waits].
const (
	waitLeaderDown  = "leader-down"
	waitTargetDown  = "target-down"
	waitDiskFull    = "disk-full"
	waitDiskBudget  = "disk-budget"
	waitBelowInflow = "throttle-below-inflow"
	waitPaused      = "paused"
	waitThrottled   = "throttled"
	waitNoProgress  = "no-progress"
)

// A MoveProgress is a reassignment with its progress. Sizes count every added replica.
type MoveProgress struct {
	Reassignment
	Bytes  int64 `json:"bytes"`
	Copied int64 `json:"copiedBytes"`
	// Waits is why the reassignment is not copying at full speed, or "": leader-down, target-down,
	// disk-full, disk-budget, paused, throttle-below-inflow, throttled or no-progress.
	Waits  string `json:"waits,omitempty"`
	Reason string `json:"reason,omitempty"` // the same in words
}

// Stalled reports whether the reassignment will not end unless something changes.
func (m MoveProgress) Stalled() bool { return m.Waits != "" && m.Waits != waitThrottled }

// Moves is the progress of the reassignments in a cluster.
type Moves struct {
	Partitions     []MoveProgress `json:"partitions"` // sorted
	Bytes          int64          `json:"bytes"`
	Copied         int64          `json:"copiedBytes"`
	BytesPerSecond int64          `json:"bytesPerSecond"` // -1 if not measured yet
	SecondsLeft    int64          `json:"secondsLeft"`    // -1 if unknown
}

// Summary returns the progress as a phrase.
func (m Moves) Summary() string {
	text := fmt.Sprintf("%s, %s to copy", prose.Count(len(m.Partitions), "partition"),
		prose.Bytes(m.Bytes-m.Copied))
	if m.BytesPerSecond >= 0 {
		text += " at " + prose.Bytes(m.BytesPerSecond) + "/s"
	}
	if m.SecondsLeft >= 0 {
		text += fmt.Sprint(", about ", time.Duration(m.SecondsLeft)*time.Second, " left")
	}
	return text
}

// A Wait is a reason that holds back some reassignments.
type Wait struct {
	Reason     string
	Partitions []string
	Remedy     string // a sentence
	Stalled    bool
}

// String returns a sentence.
func (w Wait) String() string {
	return strings.ToUpper(w.Reason[:1]) + w.Reason[1:] + ": " + prose.Abridge(w.Partitions) + "."
}

var remedies = map[string]string{
	waitLeaderDown:  "Start the node that has the records.",
	waitTargetDown:  `Start that node, or run "oncelog replicas TOPIC --cancel".`,
	waitDiskFull:    `Free some space, or run "oncelog replicas TOPIC --cancel".`,
	waitDiskBudget:  `Raise log.disk.budget, or run "oncelog replicas TOPIC --cancel".`,
	waitPaused:      throttleRemedy,
	waitBelowInflow: throttleRemedy,
	waitThrottled:   throttleRemedy,
	waitNoProgress:  `See its log, and check its links to the leaders with "oncelog doctor".`,
}

const throttleRemedy = `To raise it, run "oncelog replicas --all --throttle RATE". ` +
	`"--throttle off" removes it.`

// Waits groups the reassignments that are held back by their reasons.
func (m Moves) Waits() (waits []Wait) {
	for _, p := range m.Partitions {
		i := slices.IndexFunc(waits, func(w Wait) bool { return w.Reason == p.Reason })
		if i >= 0 {
			waits[i].Partitions = append(waits[i].Partitions, p.String())
		} else if p.Reason != "" {
			waits = append(waits,
				Wait{p.Reason, []string{p.String()}, remedies[p.Waits], p.Stalled()})
		}
	}
	return waits
}

// A reassignmentSample is the state of the moving partitions at one time.
type reassignmentSample struct {
	time  time.Time
	moves map[TopicPartition]Reassignment
	rows  map[TopicPartition]kmsg.MetadataResponseTopicPartition
	nodes map[int32]*movingNode // the nodes that have answered
	lists settings              // of throttled replicas, by topic
	// paced means that the nodes' rates apply to every added replica, in place of the adaptive
	// throttle. It is looked up only if a node has a rate.
	paced bool
}

type movingNode struct {
	LogDirs
	rates      map[string]string
	overBudget bool
}

// A MoveWatch measures reassignments by comparing samples. It is owned by one goroutine.
type MoveWatch struct {
	Topics []string // sorted; nil for all

	samples []*reassignmentSample // the oldest first
}

// Sample returns the progress of the reassignments, with the rates of the last seconds.
func (w *MoveWatch) Sample(ctx context.Context, c Cluster) (Moves, error) {
	s, err := sampleReassignments(ctx, c, w.Topics)
	if err != nil {
		return Moves{}, err
	}
	w.samples = append(w.samples, s)
	for len(w.samples) > 2 && s.time.Sub(w.samples[0].time) > rateWindow {
		w.samples = w.samples[1:]
	}
	return s.progress(w.samples[0]), nil
}

// DescribeMoves returns the progress of the reassignments of some topics, which are sorted, or of
// all. If any is copying, it watches them for a second, or for two if a node copies nothing.
func DescribeMoves(ctx context.Context, c Cluster, topics []string) (Moves, error) {
	w := MoveWatch{Topics: topics}
	moves, err := w.Sample(ctx, c)
	copying := slices.ContainsFunc(moves.Partitions,
		func(m MoveProgress) bool { return !m.Stalled() })
	for i := 0; copying && i < int(stallWindow/minWindow); i++ {
		sleep.For(ctx, minWindow)
		next, err := w.Sample(ctx, c)
		if err != nil || ctx.Err() != nil {
			break
		}
		moves = next
		if !w.samples[i+1].anyIdle(w.samples[0]) {
			break
		}
	}
	return moves, err
}

func sampleReassignments(
	ctx context.Context, c Cluster, only []string,
) (s *reassignmentSample, err error) {
	s = &reassignmentSample{rows: map[TopicPartition]kmsg.MetadataResponseTopicPartition{}}
	s.moves, err = ListMoves(ctx, c)
	if err != nil {
		return nil, err
	}
	var topics []string
	work := map[int32][]TopicPartition{}
	for _, p := range sortedPartitions(s.moves) {
		if _, found := slices.BinarySearch(only, p.Topic); only != nil && !found {
			delete(s.moves, p)
			continue
		}
		topics = append(topics, p.Topic)
		for _, id := range s.moves[p].Replicas {
			work[id] = append(work[id], p)
		}
	}
	s.time = time.Now()
	if topics == nil {
		return s, nil
	}
	topics = slices.Compact(topics)
	meta, err := Metadata(ctx, c, topics)
	if err != nil {
		return nil, err
	}
	for _, t := range meta.Topics {
		for _, row := range t.Partitions {
			s.rows[TopicPartition{*t.Topic, row.Partition}] = row
		}
	}
	s.lists, err = topicSettings(ctx, c, topics, leaderList, followerList)
	s.time = time.Now()
	s.nodes, _ = Each(ctx, work,
		func(ctx context.Context, id int32, held []TopicPartition) (*movingNode, error) {
			dirs, err := DescribeLogDirs(ctx, At(c, id), held)
			if err != nil {
				return nil, err
			}
			rates := nodeSettings(ctx, c, id, nil, leaderRate, followerRate)
			return &movingNode{dirs, rates, overBudget(ctx, c, id)}, nil
		})
	for _, n := range s.nodes {
		if limitOf(n.rates[leaderRate]) != unthrottled ||
			limitOf(n.rates[followerRate]) != unthrottled {
			s.paced = isPaced(ctx, c)
			break
		}
	}
	return s, err
}

// isPaced reports whether the cluster is managed or drains a node.
func isPaced(ctx context.Context, c Cluster) bool {
	m, _ := Report[report.Management](ctx, c, AnyNode, report.KindManagement, "")
	return m.Managed || slices.ContainsFunc(m.Nodes, func(n report.ManagedNode) bool {
		return n.State == report.NodeDraining || n.State == report.NodeRemoving
	})
}

func overBudget(ctx context.Context, c Cluster, node int32) bool {
	if t, _ := Report[report.Traffic](ctx, c, node, report.KindTraffic, ""); !t.BudgetTight {
		return false // the report on disks measures every segment
	}
	usage, _ := Report[report.DiskUsage](ctx, c, node, report.KindDisk, "")
	return slices.ContainsFunc(usage.Disks,
		func(d report.Disk) bool { return d.Stage == report.StageRefusing })
}

// size returns the size of a node's replica, or 0 if it is unknown.
func (s *reassignmentSample) size(node int32, p TopicPartition) int64 {
	if n := s.nodes[node]; n != nil {
		return n.Replicas[p].Bytes
	}
	return 0
}

// leader returns the leader of p, or -1.
func (s *reassignmentSample) leader(p TopicPartition) int32 {
	if row, ok := s.rows[p]; ok {
		return row.Leader
	}
	return -1
}

// awaited returns the replicas that must join the ISR before a reassignment completes.
func (s *reassignmentSample) awaited(m Reassignment) []int32 {
	isr := s.rows[m.TopicPartition].ISR
	if adding := without(m.Adding, isr); len(adding) > 0 {
		return adding
	}
	return without(m.To(), isr)
}

// A flow is what one node receives or sends for reassignments. A throttle limits that sum.
type flow struct {
	missing         int64 // bytes that are still to be copied
	copied, written int64 // since an earlier sample: by the reassignments, and by producers
	known           bool  // the earlier sample has one of its reassignments
}

func (f flow) idle() bool { return f.known && f.copied == 0 && f.missing > 0 }

// flows compares s with an earlier sample.
func (s *reassignmentSample) flows(old *reassignmentSample) (in, out map[int32]flow) {
	in = map[int32]flow{}
	out = map[int32]flow{}
	for p, m := range s.moves {
		leader := s.leader(p)
		for _, id := range s.awaited(m) {
			to := in[id]
			from := out[leader]
			to.missing += max(s.size(leader, p)-s.size(id, p), 0)
			if before := old.size(leader, p); before > 0 && old.nodes[id] != nil {
				written := max(s.size(leader, p)-before, 0)
				to.written += written
				from.written += written
				to.known = true
			}
			in[id] = to
			out[leader] = from
		}
	}
	for p, m := range old.moves {
		for _, id := range old.awaited(m) {
			size := s.size(id, p)
			if _, moving := s.moves[p]; !moving {
				size = old.size(old.leader(p), p)
			}
			to := in[id]
			if old.nodes[id] != nil {
				to.copied += max(size-old.size(id, p), 0)
				in[id] = to
			}
		}
	}
	return in, out
}

// anyIdle reports whether a node has copied nothing since an earlier sample.
func (s *reassignmentSample) anyIdle(old *reassignmentSample) bool {
	in, _ := s.flows(old)
	for _, f := range in {
		if f.idle() {
			return true
		}
	}
	return false
}

// A waitJudge finds out why reassignments wait, from two samples.
type waitJudge struct {
	*reassignmentSample
	window  time.Duration
	in, out map[int32]flow
}

func (j waitJudge) perSecond(bytes int64) int64 {
	if j.window < minWindow {
		return -1
	}
	return int64(float64(bytes) / j.window.Seconds())
}

func (s *reassignmentSample) progress(old *reassignmentSample) Moves {
	j := waitJudge{reassignmentSample: s, window: s.time.Sub(old.time)}
	j.in, j.out = s.flows(old)
	all := Moves{Partitions: []MoveProgress{}, SecondsLeft: -1}
	for _, p := range sortedPartitions(s.moves) {
		m := MoveProgress{Reassignment: s.moves[p]}
		size := s.size(s.leader(p), p)
		for _, id := range m.Adding {
			m.Bytes += size
			if slices.Contains(s.rows[p].ISR, id) {
				m.Copied += size
			} else {
				m.Copied += min(s.size(id, p), size)
			}
		}
		for _, id := range s.awaited(m.Reassignment) {
			if waits, reason := j.why(p, id); waits != "" && !m.Stalled() {
				m.Waits = waits
				m.Reason = reason
			}
		}
		all.Bytes += m.Bytes
		all.Copied += m.Copied
		all.Partitions = append(all.Partitions, m)
	}
	var copied, written int64
	for _, f := range j.in {
		copied += f.copied
		written += f.written
	}
	all.BytesPerSecond = j.perSecond(copied)
	throttled := func(m MoveProgress) bool { return m.Waits == waitThrottled }
	if copied == 0 && slices.ContainsFunc(all.Partitions, throttled) {
		all.BytesPerSecond = -1 // a low throttle leaves more than the window between two fetches
	}
	gain := j.perSecond(copied - written)
	if gain > 0 && !slices.ContainsFunc(all.Partitions, MoveProgress.Stalled) {
		all.SecondsLeft = min((all.Bytes-all.Copied)/gain+1, 1<<31)
	}
	return all
}

// why returns what holds back the copy of p to a node.
func (j waitJudge) why(p TopicPartition, id int32) (waits, reason string) {
	leader := j.leader(p)
	from := j.nodes[leader]
	to := j.nodes[id]
	switch {
	case leader < 0:
		return waitLeaderDown, "there is no leader to copy from"
	case from == nil:
		return waitLeaderDown, fmt.Sprintf("the leader, node %d, does not answer", leader)
	case to == nil:
		return waitTargetDown, fmt.Sprintf("node %d is down", id)
	case slices.Contains(j.rows[p].OfflineReplicas, id):
		return waitTargetDown, fmt.Sprintf("node %d is fenced or has a storage error", id)
	case to.FreeBytes >= 0 && to.FreeBytes < j.in[id].missing:
		return waitDiskFull, fmt.Sprintf("the disk of node %d is too full for the copies", id)
	case to.overBudget:
		return waitDiskBudget, fmt.Sprintf("node %d has used up its disk budget", id)
	}
	send := throttleOf(from.rates[leaderRate], j.lists[p.Topic][leaderList], p, leader)
	receive := throttleOf(to.rates[followerRate], j.lists[p.Topic][followerList], p, id)
	origin := "" // It names a rate that applies although no list has the replica.
	if j.paced && slices.Contains(j.moves[p].Adding, id) {
		listed := min(send, receive)
		send = limitOf(from.rates[leaderRate])
		receive = limitOf(to.rates[followerRate])
		if receive < listed && receive <= send {
			origin = fmt.Sprintf(" (%s of node %d)", followerRate, id)
		} else if send < listed {
			origin = fmt.Sprintf(" (%s of node %d)", leaderRate, leader)
		}
	}
	switch limit := min(send, receive); {
	case limit == 0:
		return waitPaused, "paused by a throttle of 0" + origin
	case j.perSecond(j.out[leader].written) >= send, j.perSecond(j.in[id].written) >= receive:
		return waitBelowInflow,
			"producers write faster than the throttle of " + prose.Bytes(limit) + "/s" + origin
	case limit != unthrottled:
		return waitThrottled, "throttled to " + prose.Bytes(limit) + "/s" + origin
	case j.window >= stallWindow && j.in[id].idle():
		return waitNoProgress, fmt.Sprintf("node %d copies nothing", id)
	}
	return "", ""
}
