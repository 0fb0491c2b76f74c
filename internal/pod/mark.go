package pod

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// A cluster that starts may have gone back in time. It then has an earlier retention, and access
// that has ended since. Pod 0 repeats some of its own changes, but cannot know all that is lost, so
// the operator must accept the result.
//
// Pod 0 stores a Mark in the cluster, and afterwards the serial of that mark in its secret. Each
// pod has that key as a file, and holds its broker back until the cluster has reached the serial.

// AwaitedKey is the key of that serial in the secret of a Keeper.
const AwaitedKey = "awaited"

// A Mark says how far pod 0 has brought a cluster.
type Mark struct {
	Serial  int64  // the cluster has followed the records up to this one, or has been accepted
	Release string // Release.Declared of the last declaration that was applied
}

// ReturnCode returns the value of acceptReturn for a cluster that has not reached a serial. The
// serial rises with that consent, so the value covers no later return.
func ReturnCode(awaited int64) string { return "r" + strconv.FormatInt(awaited, 36) }

// ParseMark is the inverse of Mark.String. It returns the zero value for other texts.
func ParseMark(text string) Mark {
	serial, release, _ := strings.Cut(text, " ")
	n, err := strconv.ParseInt(serial, 10, 64)
	if err != nil {
		return Mark{}
	}
	return Mark{Serial: n, Release: release}
}

func (m Mark) String() string { return strings.TrimSpace(fmt.Sprint(m.Serial, " ", m.Release)) }

// AdmitsClients reports whether the cluster has not gone back, or has been accepted since. A
// declaration that merely fails keeps no client out.
func (m Mark) AdmitsClients(awaited int64) bool { return m.Serial >= awaited }

// AllowsCleanup reports whether the cluster has the retention that a release declares.
func (m Mark) AllowsCleanup(awaited int64, r Release) bool {
	isKnown := r.Replicas > 0
	return m.Serial >= awaited && isKnown && (r.Declared == "" || r.Declared == m.Release)
}

// markAfter returns the mark for a cluster that has had another before an attempt.
func (r keptRecord) markAfter(before Mark, release Release, succeeded bool) Mark {
	next := before
	if before.Serial < r.Awaited {
		if !succeeded || !r.Founded && release.AcceptedReturn != ReturnCode(r.Awaited) {
			return before
		}
		next.Serial = r.Awaited + 1
	}
	if len(r.Given) > 0 {
		next.Serial = max(next.Serial, r.Given[len(r.Given)-1])
	}
	if succeeded {
		next.Release = release.Declared
	}
	return next
}

// Advance updates the cluster's mark after an attempt to apply a release, and then the serial that
// the pods await. In the other order, a crash would close a sound cluster.
func (k *Keeper) Advance(ctx context.Context, release Release, succeeded bool) error {
	if !k.compared {
		return nil // The attempt has reported why.
	}
	text, err := k.ReadMark(ctx)
	if err != nil {
		return err
	}
	before := ParseMark(text)
	next := k.last.markAfter(before, release, succeeded)
	if next != before {
		err = k.WriteMark(ctx, next.String())
	}
	if err != nil || next.Serial <= k.last.Awaited {
		return err
	}
	k.last.Founded = false
	k.last.Awaited = next.Serial
	return k.Write(ctx, k.last.Applied)
}
