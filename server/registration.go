package server

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/loglevel"
	"oncelog/logdir"
	"oncelog/membership"
	"oncelog/partition"
	"oncelog/reconcile"
)

// register blocks until the broker is registered and its image is up to date.
func (m *member) register(
	ctx context.Context, r cluster.Registration,
	replicas *partition.LogDirs, reconciler *reconcile.Reconciler,
) error {
	for i := range r.Endpoints {
		m.setDefaultAddress(&r.Endpoints[i])
	}
	if err := m.link.Barrier(ctx); err != nil {
		return err
	}
	im := m.Image()
	if err := m.checkDrill(ctx, im); err != nil {
		return err
	}
	q := m.quorum()
	if err := m.checkLogDirs(im, r, replicas); err != nil {
		return err
	}
	wentBack := q.WentBack()
	old := oldCopies(im.Broker(m.NodeID), replicas.Pasts(), wentBack)
	if err := m.checkCopies(im, r, replicas, old); err != nil {
		q.ReportOutdated(ctx)
		return err
	}
	found := replicas.Integrity()
	r.PreviousEpoch = found.Epoch
	if found.Lost {
		r.PreviousEpoch = cluster.EpochAfterLoss
	}
	if wentBack || len(old) > 0 {
		m.Log.Warn("this node's disk is an old copy, so it leads nothing until it has caught up",
			slog.String("dirs", strings.Join(m.Config().LogDirs(), ",")))
		r.PreviousEpoch = cluster.EpochAfterLoss
		found.Pending = [16]byte{}
		replicas.NoteOldCopy()
	}
	reconciler.KeepMissed(im)
	var last logdir.Registration
	if b := im.Broker(m.NodeID); b != nil {
		last.Epoch = b.Epoch
	}
	m.reconciler = reconciler
	lc, err := membership.Register(ctx, membership.LifecycleOptions{
		Link: m.link, Registration: r, Epoch: &m.brokerEpoch,
		Interval: m.Duration("broker.heartbeat.interval.ms"),
		Applied:  reconciler.Progress, LogDirs: replicas.IDs, Cordoned: replicas.Cordoned,
		// A stop during the registration must neither look like a loss of records nor hide one.
		Registering: func(r cluster.Registration) {
			last.Incarnation = r.Incarnation
			replicas.SetIntegrity(logdir.Integrity{
				Epoch: max(r.PreviousEpoch, -1), Pending: r.Incarnation, Last: last,
				Lost: r.PreviousEpoch == cluster.EpochAfterLoss,
			})
			q.ClearWentBack()
		},
		Registered: func(epoch int64) {
			last.Epoch = epoch
			replicas.SetIntegrity(logdir.Integrity{Epoch: epoch, Last: last})
			replicas.EndAcceptance()
		},
		Pending: found.Pending,
		LogEnd: func(topicID [16]byte, index int32) cluster.LogEnd {
			return logEndIn(replicas, m.Image().TopicByID(topicID), topicID, index)
		},
		Holding: func() bool { return !m.Image().Leaves(m.NodeID) || replicas.Holding() },
		Load:    func() *cluster.Load { return m.meter.report.Swap(nil) },
		Logger:  m.loggers.Logger(loglevel.Metadata),
	})
	m.lifecycle.Store(lc)
	return err
}

// checkLogDirs returns an error if the node would give up last copies without consent. The quorum
// sees only the metadata directory, which may be on another disk.
func (m *member) checkLogDirs(
	im *cluster.Image, r cluster.Registration, replicas *partition.LogDirs,
) error {
	err := im.CheckLogDirs(m.NodeID, r.LogDirs)
	if err == nil {
		return nil
	}
	if slices.ContainsFunc(replicas.Pasts(), func(p partition.Past) bool { return p.AcceptsLoss }) {
		return replicas.GiveUp(im.Broker(m.NodeID).LogDirs)
	}
	return fmt.Errorf("%w, or without a controller, with the empty file %s", err,
		filepath.Join(m.Config().LogDirs()[0], logdir.AcceptLostDirectoryFile))
}

// oldCopies returns the directories that the broker b has changed since they were copied. b may be
// nil. wentBack is the quorum's evidence against the whole node, and needs no boot marker.
func oldCopies(b *cluster.Broker, pasts []partition.Past, wentBack bool) (old []partition.Past) {
	if b == nil {
		return nil
	}
	latest := logdir.Registration{Epoch: b.Epoch, Incarnation: b.Incarnation}
	for _, p := range pasts {
		if slices.Contains(b.LogDirs, p.ID) && (wentBack || p.Last.Precedes(latest)) {
			old = append(old, p)
		}
	}
	return old
}

// checkCopies returns an error unless the broker may go on with its directories. old are those that
// are known to be old copies.
func (m *member) checkCopies(
	im *cluster.Image, r cluster.Registration, replicas *partition.LogDirs, old []partition.Past,
) error {
	err := checkUnaccepted(r, old, "is an old copy", im.CheckOldCopy)
	b := im.Broker(m.NodeID)
	found := replicas.Integrity()
	// The port moves with each start.
	anyPort := func(l config.Listener) bool { return l.Port == 0 }
	if err != nil || b == nil || found.Epoch > 0 || !found.Pending.IsZero() ||
		slices.ContainsFunc(m.Config().Listeners(), anyPort) {
		return err
	}
	known := slices.DeleteFunc(replicas.Pasts(),
		func(p partition.Past) bool { return !slices.Contains(b.LogDirs, p.ID) })
	return checkUnaccepted(r, known, "may be an old copy",
		func(r cluster.Registration) error { return im.CheckMoveAfterCrash(r, m.Config()) })
}

// checkUnaccepted calls check with those directories that the operator has not accepted, if any.
func checkUnaccepted(
	r cluster.Registration, dirs []partition.Past, verdict string,
	check func(cluster.Registration) error,
) error {
	var paths, consents []string
	r.LogDirs = nil
	for _, p := range dirs {
		if p.Accepted {
			continue
		}
		r.LogDirs = append(r.LogDirs, p.ID)
		paths = append(paths, p.Path)
		consents = append(consents, p.ConsentFile())
	}
	if len(paths) == 0 {
		return nil
	}
	if err := check(r); err != nil {
		return fmt.Errorf("%s %s, and %w: start the node with its newer disk, or create the "+
			"empty file %s to go on with this copy",
			strings.Join(paths, " and "), verdict, err, strings.Join(consents, " and "))
	}
	return nil
}

// logEndIn is like logEnd. t may be nil. The replica of an undeleted topic may still be closed.
func logEndIn(
	replicas *partition.LogDirs, t *cluster.Topic, topicID [16]byte, index int32,
) cluster.LogEnd {
	// A replica whose topic id cannot be read is known only by its name.
	if t != nil {
		if p := replicas.Get(t.Name, index); p != nil && p.TopicID() == ([16]byte{}) {
			return logEnd(p)
		}
	}
	if p := replicas.GetByID(topicID, index); p != nil {
		return logEnd(p)
	}
	for _, k := range replicas.Kept() {
		if k.TopicID == topicID && k.Index == index && !k.Removing {
			return cluster.LogEnd{Epoch: k.LastEpoch, Offset: k.End, Lineage: cluster.Lineage{
				CommittedEpoch: -1, PreviousEpoch: -1,
			}}
		}
	}
	return logEnd(replicas.GetByID(topicID, index)) // It may have been opened meanwhile.
}

// logEnd returns the end of a replica's log. A missing replica has an empty one.
func logEnd(p *partition.Partition) cluster.LogEnd {
	switch {
	case p == nil:
		return cluster.LogEnd{Epoch: -1}
	case p.Damaged():
		return cluster.LogEnd{Epoch: -1, Offset: -1}
	case p.Err() != nil:
		return cluster.LogEnd{Epoch: -1, Offset: cluster.UnknownOffset}
	}
	offsets := p.Offsets()
	last := partition.EpochBefore(p, offsets.End)
	return cluster.LogEnd{
		Epoch: last.Epoch, Offset: offsets.End, Unsynced: !p.IsSynced(),
		Lineage: cluster.Lineage{
			CommittedEpoch: partition.EpochBefore(p, offsets.HW).Epoch,
			PreviousEpoch:  partition.EpochBefore(p, last.Start).Epoch, PreviousEnd: last.Start,
		},
	}
}
