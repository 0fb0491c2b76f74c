package sim

import (
	"path"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// loseDirectory takes the second log directory from a mirror of one node. Its partitions must wait
// for the operator's consent, which covers one start only. Then they are copied again.
func (x *takeover) loseDirectory() {
	x.filling()
	consent := func(disk *vfs.Mem) {
		vfs.WriteFileAtomic(disk, path.Join(secondDir, logdir.AcceptLostDirectoryFile), nil)
	}
	x.restartMirror(consent) // Nothing is lost yet.
	x.restartMirror(func(disk *vfs.Mem) {
		x.trace.notef("%s is lost", secondDir)
		left := path.Join(secondDir, logdir.AcceptLostDirectoryFile)
		if _, err := disk.Stat(left); err == nil {
			x.failf("the consent to a loss has outlasted a start")
		}
		disk.Rename(secondDir, oldDir)
		disk.SyncDir("/")
	})
	waiting := x.countLeaderless()
	if waiting == 0 {
		x.failf("the replicas of a missing directory were given up without consent")
	}
	lost := time.Now()
	x.net.add(rule{ // No new point forms.
		matches: func(r route) bool { return onLink(r) && r.key == kmsg.ListOffsets },
		stall:   true, until: lost.Add(12 * time.Second),
	})
	x.restartMirror(consent)
	if n := x.countLeaderless(); n > 0 {
		x.failf("%d partitions wait for a directory that was given up", n)
	}
	sleep(x.ctx, 8*time.Second)
	if m, _ := x.status(); !m.Cut.IsZero() && m.Cut.Before(lost) {
		x.failf("the consistent point has outlasted the records that it was found for")
	}
	if oneIn(x.rng, 2) {
		x.restartMirror(swapDirs)
		if x.countLeaderless() < waiting {
			x.failf("the replicas of a directory that was given up serve again")
		}
		x.restartMirror(swapDirs)
	}
	x.eventually("the lost partitions are copied again", x.checkCut)
	x.awaitCutAfter(time.Now())
}

const oldDir = "/unmounted"

// swapDirs mounts the old disk over its successor, or undoes that.
func swapDirs(disk *vfs.Mem) {
	disk.Rename(secondDir, "/covered")
	disk.Rename(oldDir, secondDir)
	disk.Rename("/covered", oldDir)
	disk.SyncDir("/")
}

// restartMirror kills the only node, changes its disk, and returns once the node has started.
func (x *takeover) restartMirror(change func(*vfs.Mem)) {
	x.nodes()[0].process.Load().end(ending{
		powerLoss: oneIn(x.rng, 2), downtime: func() {}, damage: change,
	})
	sleep(x.ctx, 3*time.Second)
}

func (x *takeover) countLeaderless() (n int) {
	for t := range x.image().Topics() {
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				n++
			}
		}
	}
	return n
}
