package pod

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"oncelog/internal/admin/rolling"
	"oncelog/internal/sleep"
	"oncelog/internal/vfs"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	stopInterval = time.Second
	// lookTime limits one attempt.
	lookTime = 10 * time.Second
	// reminderInterval is how often a pod repeats why it does not stop.
	reminderInterval = 10 * time.Minute
)

// A Node is the broker in a pod.
type Node struct {
	ID       int32
	Observer *Observer
	Cluster  survey.Cluster
	Log      *slog.Logger
	// Ready needs no login. It fails while the node knows no controller.
	Ready func(context.Context) error
	// Mark is a file that exists while a scale-down is the reason for the node's removal.
	Mark string
}

// AwaitStop returns when the node may stop after the signal, or when ctx is done. isIdle is asked
// last, and reports whether the pod's own work allows the stop.
func (n *Node) AwaitStop(ctx context.Context, isIdle func() bool) {
	signaled := time.Now()
	s := &stop{Node: n, signaled: signaled, answered: signaled, run: rand.Text()}
	var last string
	var logged time.Time
	for ; ctx.Err() == nil; sleep.For(ctx, stopInterval) {
		stops, why := s.attempt(ctx)
		if stops && !isIdle() {
			stops = false
			why = "it is applying the declaration"
		}
		if stops {
			n.Log.Info("stopping the node", "why", why)
			return
		}
		if ctx.Err() == nil && (why != last || time.Since(logged) > reminderInterval) {
			n.Log.Warn("the pod is being deleted, and keeps serving", "why", why)
			last = why
			logged = time.Now()
		}
	}
}

type stop struct {
	*Node
	signaled time.Time
	answered time.Time // by a controller
	run      string    // names the pod to the controller's lease
}

func (s *stop) look(ctx context.Context) Facts {
	_ = s.Observer.Refresh(ctx) // Facts.Current tells.
	f := Facts{Self: s.ID, Now: time.Now(), Release: s.Observer.Last()}
	f.Current = f.Release.Asked.After(s.signaled)
	if action, _ := Decide(f); action == Stop {
		return f // A cluster that stops as a whole may not answer.
	}
	limited, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	m, err := survey.DescribeManagement(limited, s.Cluster, "")
	if err == nil {
		f.Nodes = m.Nodes
		s.answered = time.Now()
	} else if s.Ready(ctx) == nil { // The login fails, as with an expired certificate.
		f.Failure = err
		s.answered = time.Now()
	}
	f.Silence = time.Since(s.answered)
	return f
}

func (s *stop) attempt(ctx context.Context) (stops bool, why string) {
	f := s.look(ctx)
	action, why := Decide(f)
	limited, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	// Another surplus pod may ask for the removal of this node too.
	if action != Stop && f.Release.Replicas > 0 && f.Release.IsSurplus(s.ID) && !s.IsMarked() {
		if err := vfs.WriteFileAtomic(vfs.OS, s.Mark, nil); err != nil {
			return false, err.Error()
		}
	}
	switch action {
	case Remove:
		return false, s.remove(limited, f.Release.Replicas, why)
	case TakeTurn:
		if err := s.Stay(limited); err != nil {
			return false, fmt.Sprint("its removal cannot be undone: ", err)
		}
		taken, err := rolling.TakeTurn(limited, s.Cluster, s.ID, s.run)
		if err != nil {
			return false, fmt.Sprint("the controller does not grant its turn: ", err)
		}
		if !taken {
			return false, "another node restarts first"
		}
		action, why = Decide(s.look(ctx))
	}
	return action == Stop || action == TakeTurn, why
}

// remove begins a scale-down, and returns why the pod waits.
func (s *stop) remove(ctx context.Context, replicas int, why string) string {
	err := survey.Command(ctx, s.Cluster, report.Command{Op: report.OpScale, Node: int32(replicas)})
	if err != nil {
		return fmt.Sprintf("%s, but the node cannot be removed: %v; raise the replicas again",
			why, err)
	}
	return why + ", so the node is being removed"
}

// IsMarked reports whether a scale-down has asked for the node's removal.
func (n *Node) IsMarked() bool {
	_, err := os.Stat(n.Mark)
	return !errors.Is(err, fs.ErrNotExist)
}

// Stay ends a removal that a scale-down has begun, if the StatefulSet counts the pod again.
func (n *Node) Stay(ctx context.Context) error {
	r := n.Observer.Last()
	if !r.Known || r.IsSurplus(n.ID) || !n.IsMarked() {
		return nil
	}
	m, err := survey.DescribeManagement(ctx, n.Cluster, "")
	self := m.Node(n.ID)
	if err != nil || self == nil { // The node is about to stop, and the mark lets it join anew.
		return err
	}
	if self.State == report.NodeRemoving {
		err = survey.Command(ctx, n.Cluster, report.Command{Op: report.OpUncordon, Node: n.ID})
		if err != nil {
			return err
		}
		n.Log.Info("the node stays, because the StatefulSet counts its pod again")
	}
	return os.Remove(n.Mark)
}
