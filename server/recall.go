package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/internal/prose"
	"oncelog/internal/refusal"
	"oncelog/logdir"
	"oncelog/network"
	"oncelog/server/internal/recall"
)

// lastCallTimeout limits how long the calls may delay the exit of a node that has failed.
const lastCallTimeout = time.Second

// recallStep returns the step in which a member calls the addresses of silent members. It needs
// only the metadata, so it also runs while the node waits for a majority.
func (m *member) recallStep() step {
	m.caller.Dial = m.opts.Dial
	m.caller.ClusterID = func() string { return m.quorum().ClusterID() }
	m.caller.Secrets = m.opts.SharedSecrets
	m.caller.LaterSecrets = m.opts.LaterSecrets
	m.caller.Log = m.Log
	var following sync.WaitGroup
	ctx, cancel := context.WithCancel(m.ctx)
	return step{
		"calls to silent nodes",
		always(func() { following.Go(func() { m.followSilent(ctx) }) }),
		always(func() {
			cancel()
			following.Wait()
			m.recallAfterFailedStart()
		}),
	}
}

// recallAfterFailedStart makes the calls that the start has had no time for. An emptied voter with
// a controller listener refuses this node at once, as one of another cluster.
func (m *member) recallAfterFailedStart() {
	cause := context.Cause(m.failure)
	if cause == nil || m.Synced.Load() || errors.Is(cause, ErrRemoved) ||
		errors.Is(cause, ErrRefused) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lastCallTimeout)
	defer cancel()
	m.caller.CallOnce(ctx, m.recallTargets())
}

func (m *member) followSilent(ctx context.Context) {
	defer m.caller.Close()
	for {
		peers := m.quorum().Changed()
		image := m.Metadata.Load().Changed()
		m.caller.Set(m.recallTargets())
		select {
		case <-peers:
		case <-image:
		case <-ctx.Done():
			return
		}
	}
}

// recallTargets returns the addresses that this node calls now. That is the controller's job. Every
// member does it while there is no controller, because the only voter may be the emptied node.
func (m *member) recallTargets() (targets []recall.Target) {
	q := m.quorum()
	leader := q.Leader()
	if leader >= 0 && leader != m.NodeID && q.Peer(leader).Reachable {
		return nil
	}
	for _, n := range q.Nodes() {
		if !q.Peer(n.ID).Incarnation.IsZero() {
			continue
		}
		// Until a restarted node has a leader, its image is old or empty.
		var addresses []string
		if b := m.Image().Broker(n.ID); b != nil {
			addresses = brokerAddresses(b.Endpoints)
		}
		if seen := q.BrokerAddress(n.ID); addresses == nil && seen != "" && !m.Synced.Load() {
			addresses = []string{seen}
		}
		for _, address := range addresses {
			targets = append(targets, recall.Target{NodeID: n.ID, Address: address})
		}
	}
	givenUp := q.GivenUpBrokers()
	for _, id := range slices.Sorted(maps.Keys(givenUp)) {
		targets = append(targets, recall.Target{NodeID: id, Address: givenUp[id], GivenUp: true})
	}
	return targets
}

// brokerAddresses returns where another node can call a broker.
func brokerAddresses(endpoints []cluster.Endpoint) []string {
	var addresses []string
	for _, e := range endpoints {
		if e.Host != "" && e.Port != 0 {
			addresses = append(addresses, net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))))
		}
	}
	return cluster.Callable(addresses)
}

// singleBrokers returns the single brokers that this node has found at the addresses of members.
func (e *env) singleBrokers() (found []quorum.Dispute) {
	for _, s := range e.caller.Sightings() {
		d := quorum.Dispute{Node: s.NodeID, Address: s.Address}
		switch {
		case s.GivenUp: // no command would end the report, so the log line must do
			continue
		case s.Occupant == recall.SingleStopped:
			d.Kind = quorum.Emptied
		case s.Occupant == recall.SingleRunning:
			d.Kind = quorum.Alone
		default:
			continue
		}
		found = append(found, d)
	}
	return found
}

func answerRecallAsMember(ctx context.Context, _ *network.Session, conn net.Conn) {
	recall.AnswerAsMember(ctx, conn)
}

// answerRecall serves the call of a cluster that has a member at this single node's address.
func (e *env) answerRecall(ctx context.Context, from *network.Session, conn net.Conn) {
	n := e.node
	im := n.Image()
	secures := func(l *network.Listener) bool { return l.Protocol != "PLAINTEXT" }
	single := recall.Single{
		ClusterID: im.ClusterID, Secrets: e.opts.SharedSecrets,
		Secured: n.Config().AuthorizerEnabled() || slices.ContainsFunc(n.Listeners, secures),
	}
	if !single.Secured { // a stranger must not make a secured node use its disk
		single.UsedFor = e.usedFor(im)
	}
	call, objection := single.Answer(ctx, conn)
	switch {
	case call == nil:
	case objection != nil:
		n.Log.Log(ctx, n.Warnings.Level("recall "+from.IP.String()),
			"a cluster has a node at this broker's address, so its clients may come here; "+
				"continuing alone",
			slog.String("from", from.RemoteAddr.String()),
			slog.String("cluster", prose.Sprintf("%.40s", call.ClusterID)),
			slog.Int("node", int(call.NodeID)), slog.String("reason", objection.Error()))
	case call.ClusterID == im.ClusterID:
		e.fail(e.ranAlone(quorum.ErrOutgrown, call.ClusterID, call.NodeID))
	default:
		e.fail(e.ranAlone(errEmptied, call.ClusterID, call.NodeID))
	}
}

// noteTopics records whether a single node starts without topics.
func (e *env) noteTopics() {
	if e.node.Image().NumTopics() == 0 {
		e.startedBare = time.Now()
	}
}

// usedFor returns how long a single node has had topics. The cluster's clients may create some
// before the call arrives, and the node may restart after that, so the files of the topics decide.
// They are no older than their directory, or than a start without topics.
func (e *env) usedFor(im *cluster.Image) time.Duration {
	var files []string
	for t := range im.Topics() {
		files = append(files, filepath.Join(logdir.DirName(t.Name, 0), logdir.MetadataFile))
	}
	if files == nil {
		return 0
	}
	age := min(e.oldest(logdir.PropertiesFile), e.oldest(files...))
	if !e.startedBare.IsZero() {
		age = min(age, time.Since(e.startedBare))
	}
	return age
}

// oldest returns the greatest age of the named files in any log directory. A file from the future
// counts as old, and so does the lack of all.
func (e *env) oldest(names ...string) time.Duration {
	var ages []time.Duration
	for _, dir := range e.opts.Config.LogDirs() {
		for _, name := range names {
			if info, err := e.opts.FS.Stat(filepath.Join(dir, name)); err == nil {
				ages = append(ages, time.Since(info.ModTime()).Abs())
			}
		}
	}
	if ages == nil {
		return math.MaxInt64
	}
	return slices.Max(ages)
}

// ranAlone returns the refusal of a single node that has taken the place of a member.
func (e *env) ranAlone(cause error, clusterID string, id int32) error {
	return &refusal.Error{ClusterID: clusterID, NodeID: id, RanAlone: true, Reason: fmt.Errorf(
		`%w, and must not run alone at the address of node %d of cluster %s: bring that node's `+
			`disk back, or get a token with "oncelog invite" on another node (after "oncelog `+
			`cluster recover", if the majority is gone) and run "oncelog join TOKEN --replace `+
			`%[2]d" here; to run alone on purpose, use another port, stop that cluster or run `+
			`"oncelog node remove %[2]d" in it, and then delete %[4]s`,
		cause, id, prose.Sprintf("%.40s", clusterID), e.refusalFile())}
}
