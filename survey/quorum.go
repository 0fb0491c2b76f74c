package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/internal/request"
	"oncelog/internal/sleep"
)

const (
	electionBackoff = 100 * time.Millisecond
	// A node is silent if the active controller has not heard from it for this long. The time for
	// voters is Kafka's fetch timeout.
	voterSilence    = 2 * time.Second
	observerSilence = 10 * time.Second
)

// A Quorum is the set of nodes that hold the metadata log, as the active controller sees it.
type Quorum struct {
	Leader  int32
	Members []QuorumMember // sorted by ID
}

// A QuorumMember is a voter or an observer.
type QuorumMember struct {
	ID        int32
	Voter     bool
	Directory [16]byte                                  // zero for a voter of a static quorum
	Listeners []kmsg.DescribeQuorumResponseNodeListener // nil unless it is a controller
	Lag       int64                                     // entries behind the leader; -1 if unknown
	Silent    bool
}

// Member returns a member, or nil.
func (q Quorum) Member(id int32) *QuorumMember {
	if i := slices.IndexFunc(q.Members, func(m QuorumMember) bool { return m.ID == id }); i >= 0 {
		return &q.Members[i]
	}
	return nil
}

// Voters returns the IDs of the voters.
func (q Quorum) Voters() []int32 {
	ids := []int32{}
	for _, m := range q.Members {
		if m.Voter {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Dynamic reports whether the voters can change (KIP-853). A voter that has been down since the
// quorum was static still has no directory ID.
func (q Quorum) Dynamic() bool {
	return slices.ContainsFunc(q.Members,
		func(m QuorumMember) bool { return m.Voter && m.Directory != [16]byte{} })
}

// DescribeQuorum returns a quorum that has a leader. It waits for an election until ctx is done.
func DescribeQuorum(ctx context.Context, c Cluster) (Quorum, error) {
	req := request.DescribeQuorum()
	for {
		resp, err := req.RequestWith(ctx, At(c, AnyNode))
		if err != nil {
			return Quorum{}, err
		}
		q, err := quorumOf(resp)
		if !kerr.IsRetriable(err) {
			return q, err
		}
		if !sleep.For(ctx, electionBackoff) {
			return q, err
		}
	}
}

func quorumOf(resp *kmsg.DescribeQuorumResponse) (q Quorum, _ error) {
	type replica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	p, i, err := request.Quorum(resp, CodeError)
	if err != nil {
		return q, err
	}
	leader := p.CurrentVoters[i]
	// After a disk was replaced, an ID appears twice. The voter counts, or else the latest.
	slices.SortFunc(p.Observers,
		func(a, b replica) int { return cmp.Compare(b.LastFetchTimestamp, a.LastFetchTimestamp) })
	for i, r := range slices.Concat(p.CurrentVoters, p.Observers) {
		m := QuorumMember{ID: r.ReplicaID, Directory: r.ReplicaDirectoryID, Lag: -1}
		limit := observerSilence
		m.Voter = i < len(p.CurrentVoters)
		if m.Voter {
			limit = voterSilence
		}
		m.Silent = leader.LastFetchTimestamp-r.LastFetchTimestamp > limit.Milliseconds()
		if r.LogEndOffset >= 0 {
			m.Lag = max(leader.LogEndOffset-r.LogEndOffset, 0)
		}
		if q.Member(m.ID) == nil {
			q.Members = append(q.Members, m)
		}
	}
	for _, n := range resp.Nodes {
		if q.Member(n.NodeID) == nil {
			q.Members = append(q.Members, QuorumMember{ID: n.NodeID, Lag: -1, Silent: true})
		}
		q.Member(n.NodeID).Listeners = n.Listeners
	}
	slices.SortFunc(q.Members, func(a, b QuorumMember) int { return cmp.Compare(a.ID, b.ID) })
	q.Leader = p.LeaderID
	return q, nil
}

// CheckAddVoter returns why an observer cannot become a voter, or nil.
func (q Quorum) CheckAddVoter(id int32) error {
	switch m := q.Member(id); {
	case m == nil:
		return fmt.Errorf("the cluster has no node %d: start it first, as a controller", id)
	case len(m.Listeners) == 0:
		return fmt.Errorf("node %d is not known as a controller: it needs that role in "+
			"process.roles, and a controller listener", id)
	case m.Silent:
		return fmt.Errorf("the controller does not hear from node %d: start it first", id)
	}
	return nil
}

// AddVoter makes a controller that observes a dynamic quorum a voter. It retries while that node
// lags or another change is in progress, until ctx is done.
func AddVoter(ctx context.Context, c Cluster, id int32) (Quorum, error) {
	return changeVoter(ctx, c, QuorumMember{ID: id, Voter: true}, func(q Quorum) error {
		if err := q.CheckAddVoter(id); err != nil {
			return err
		}
		if q.Member(id).Directory == [16]byte{} { // The node has only just started.
			return fmt.Errorf("node %d has no directory id yet: %w", id, kerr.RequestTimedOut)
		}
		return RequestAddVoter(ctx, At(c, AnyNode), *q.Member(id))
	})
}

// RemoveVoter is like [AddVoter], and makes a voter an observer.
func RemoveVoter(ctx context.Context, c Cluster, id int32) (Quorum, error) {
	return changeVoter(ctx, c, QuorumMember{ID: id},
		func(q Quorum) error { return RequestRemoveVoter(ctx, At(c, AnyNode), *q.Member(id)) })
}

// changeVoter reads the quorum after each attempt, so a change whose response was lost counts. A
// refusal is final only if the members are still the same: the voters of a quorum that has just
// become dynamic get their directory IDs one by one, and a new leader has not heard from any node.
func changeVoter(
	ctx context.Context, c Cluster, want QuorumMember, attempt func(Quorum) error,
) (Quorum, error) {
	var refusal error
	var tried Quorum
	final := false
	for ; ; sleep.For(ctx, electionBackoff) {
		q, err := DescribeQuorum(ctx, c)
		switch {
		case err == nil && slices.Contains(q.Voters(), want.ID) == want.Voter:
			return q, nil
		case final && (err != nil || slices.EqualFunc(q.Members, tried.Members, sameMember)):
			return q, refusal
		case ctx.Err() != nil:
			return q, cmp.Or(refusal, err, ctx.Err())
		case err != nil:
			return q, err
		case !q.Dynamic(): // the upgrade is not applied yet
			refusal = errors.New("the quorum is still static")
		default:
			err := attempt(q)
			if ctx.Err() == nil {
				refusal = err
				tried = q
				final = err != nil && !kerr.IsRetriable(err)
			}
		}
	}
}

func sameMember(a, b QuorumMember) bool {
	return a.ID == b.ID && a.Voter == b.Voter && a.Directory == b.Directory && a.Silent == b.Silent
}

// RequestAddVoter sends one AddRaftVoter request with the ID, directory and listeners of m.
func RequestAddVoter(ctx context.Context, at kmsg.Requestor, m QuorumMember) error {
	req := kmsg.AddRaftVoterRequest{
		TimeoutMillis: changeTimeoutMillis, VoterID: m.ID, VoterDirectoryID: m.Directory,
		AckWhenCommitted: true,
	}
	for _, l := range m.Listeners {
		req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener(l))
	}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return err
	}
	return CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// RequestRemoveVoter sends one RemoveRaftVoter request with the ID and directory of m.
func RequestRemoveVoter(ctx context.Context, at kmsg.Requestor, m QuorumMember) error {
	req := kmsg.RemoveRaftVoterRequest{VoterID: m.ID, VoterDirectoryID: m.Directory}
	resp, err := req.RequestWith(ctx, at)
	if err != nil {
		return err
	}
	return CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// UnregisterController removes the registration of a controller. A running one registers again.
func UnregisterController(ctx context.Context, at kmsg.Requestor, id int32) error {
	resp, err := (&kmsg.UnregisterControllerRequest{ControllerID: id}).RequestWith(ctx, at)
	if err != nil {
		return err
	}
	return CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// MakeQuorumDynamic sets kraft.version to 1, which cannot be undone.
func MakeQuorumDynamic(ctx context.Context, c Cluster) error {
	const upgrade = 1
	req := kmsg.UpdateFeaturesRequest{
		Version: 2, TimeoutMillis: changeTimeoutMillis,
		FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
			{Feature: "kraft.version", MaxVersionLevel: 1, UpgradeType: upgrade},
		},
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return err
	}
	return CodeError(resp.ErrorCode, resp.ErrorMessage)
}

// Tolerance returns a sentence on how many of that many voters may be lost.
func Tolerance(voters int) string {
	text := "The metadata needs every voter."
	if spare := (voters - 1) / 2; spare > 0 {
		text = fmt.Sprintf("The metadata survives the loss of %s.", prose.Count(spare, "voter"))
	}
	if voters%2 == 0 {
		text += " An odd number is better."
	}
	return text
}

// Advice returns a sentence on how to get a better number of voters, or "" if it is odd and above
// one. A single voter is also right for a standalone broker.
func (q Quorum) Advice(brokers int) string {
	voters := len(q.Voters())
	if voters == 0 || voters%2 == 1 && (voters > 1 || brokers < 2) {
		return ""
	}
	for _, m := range q.Members {
		if !m.Voter && q.CheckAddVoter(m.ID) == nil {
			return fmt.Sprintf(`Have three or five voters: run "oncelog cluster add-voter %d".`,
				m.ID)
		}
	}
	if voters > 3 {
		return `Have three or five voters: run "oncelog cluster remove-voter ID".`
	}
	return `Have three voters: start a node with the role controller, and run ` +
		`"oncelog cluster add-voter ID".`
}
