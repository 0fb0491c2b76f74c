package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"oncelog/internal/admin/apply"
	"oncelog/internal/pod"
	"oncelog/internal/sleep"
	"oncelog/server"
)

// A pod's broker gets a pipe for each of server.Holds. The pod ends a hold by closing its pipe,
// which a broker that has replaced its program still sees.
const (
	heldVariable = "ONCELOG_HELD"
	clientsFD    = 3
	cleanupFD    = 4
)

var errHeld = errors.New("the cluster has gone back in time, so it serves only admin and nothing " +
	"expires")

var errUnmarked = errors.New("the cluster lacks the last declaration, so it serves only admin " +
	"and nothing expires: see the log of pod 0")

// heldAdvice takes the value for acceptReturn.
const heldAdvice = "%w. Users, passwords and rights that have ended since may work again, a " +
	"retention may be shorter, and topics may be deleted again. Once pod 0 has applied the " +
	`declaration, check its log, "oncelog export", "oncelog secure status" and "oncelog topic ` +
	`list --deleted", correct those, and set acceptReturn=%s, unless a later line has another code`

// inheritedHolds returns those of a pod's broker. Their goroutines end with the hold.
func (p *process) inheritedHolds() server.Holds {
	if p.getenv(heldVariable) == "" {
		return server.Holds{}
	}
	hold := func(fd int) <-chan struct{} {
		ended := make(chan struct{})
		go func() { // An os.File would close the descriptor.
			var err error = syscall.EINTR
			for err == syscall.EINTR {
				_, err = syscall.Read(fd, make([]byte, 1))
			}
			if err == nil {
				close(ended)
			}
		}()
		return ended
	}
	return server.Holds{Clients: hold(clientsFD), Cleanup: hold(cleanupFD)}
}

// brokerHolds are the pod's ends of the pipes.
type brokerHolds struct{ clients, cleanup *os.File }

// close ends both holds, so the broker must have ended or be meant to go on.
func (h brokerHolds) close() {
	h.clients.Close()
	h.cleanup.Close()
}

// startHeld starts a broker with both holds.
func startHeld(broker *exec.Cmd) (h brokerHolds, _ error) {
	clients, toClients, err := os.Pipe()
	if err != nil {
		return h, err
	}
	defer clients.Close()
	cleanup, toCleanup, err := os.Pipe()
	if err != nil {
		return h, errors.Join(err, toClients.Close())
	}
	defer cleanup.Close()
	h = brokerHolds{clients: toClients, cleanup: toCleanup}
	broker.ExtraFiles = []*os.File{clients, cleanup}
	broker.Env = append(slices.Clip(broker.Env), heldVariable+"=true")
	err = broker.Start()
	if err != nil {
		h.close()
	}
	return h, err
}

// awaited returns the serial that the cluster must have reached. The kubelet provides it, so that
// no failure of Kubernetes' API keeps the clients of a sound cluster out.
func (pd *podNode) awaited() (int64, error) {
	text, err := os.ReadFile(filepath.Join(pd.dir, pod.AwaitedKey))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(text), 10, 64)
}

// endHolds returns when it has ended both holds, or when ctx is done.
func (s *podSupervisor) endHolds(ctx context.Context, h brokerHolds) {
	admits := false
	warns := time.Now().Add(time.Minute)
	for ; ctx.Err() == nil; sleep.For(ctx, podRetry) {
		awaited, err := s.awaited()
		var mark pod.Mark
		if err == nil {
			mark, err = s.readMark(ctx)
		}
		if !admits {
			admits = s.admitClients(mark, awaited, err)
		}
		if admits {
			h.clients.Close()
		}
		if err == nil && s.allowsCleanup(ctx, mark, awaited) {
			h.close()
			return
		}
		if err == nil && admits && time.Now().After(warns) {
			s.log.Warn("nothing expires until pod 0 has applied the declaration, and this pod " +
				"has the settings of the release")
			warns = time.Now().Add(time.Hour)
		}
	}
}

// allowsCleanup asks Kubernetes again before it says yes. The release that pod 0 has seen may also
// have changed this pod's settings.
func (s *podSupervisor) allowsCleanup(ctx context.Context, m pod.Mark, awaited int64) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*podInterval)
	defer cancel()
	o := s.node.Observer
	return m.AllowsCleanup(awaited, o.Last()) && o.Refresh(ctx) == nil &&
		m.AllowsCleanup(awaited, o.Last())
}

func (s *podSupervisor) readMark(ctx context.Context) (pod.Mark, error) {
	ctx, cancel := context.WithTimeout(ctx, podInterval)
	defer cancel()
	text, err := apply.ReadMark(ctx, &s.broker, s.id)
	return pod.ParseMark(text), err
}

// admitClients sets the pod's readiness from a look at the mark, and reports whether it may serve.
func (s *podSupervisor) admitClients(m pod.Mark, awaited int64, unknown error) bool {
	why := unknown
	switch {
	case unknown != nil, m.AdmitsClients(awaited):
	case m.Code == "":
		why = errUnmarked
	default:
		why = fmt.Errorf(heldAdvice, errHeld, m.Code)
	}
	before := s.held.Swap(&why)
	if unknown == nil && why != nil && fmt.Sprint(*before) != why.Error() {
		s.log.Warn("this pod is not ready", "error", why)
	}
	return why == nil
}
