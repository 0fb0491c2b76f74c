package pod

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// A cluster that starts may have gone back in time, and then has an earlier retention and passwords
// that have ended since. Only pod 0 can correct that, and it may be slow or may fail. So pod 0
// stores a Mark in the cluster, and afterwards the serial of that mark in its secret. Each pod has
// that key as a file, and holds its broker back until the cluster has reached the serial.

// AwaitedKey is the key of that serial in the secret of a Keeper.
const AwaitedKey = "awaited"

// A Mark says how far pod 0 has brought a cluster.
type Mark struct {
	Serial int64 // the cluster lacks no correction up to this record
	// Release is the Release.Declared of the last declaration that was applied, or unconfirmed.
	Release string
}

// unconfirmed means that the cluster has gone back, and that nobody has consented to its retention
// since. The declaration may no longer have a longer one that was set later, or may need consent to
// set it again.
const unconfirmed = "unconfirmed"

// AwaitsConsent reports whether only acceptDeletionUntil lets the cleanup begin.
func (m Mark) AwaitsConsent() bool { return m.Release == unconfirmed }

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

// AdmitsClients reports whether the cluster has no user, password or grant that pod 0 had ended. A
// declaration that merely fails keeps no client out.
func (m Mark) AdmitsClients(awaited int64) bool { return m.Serial >= awaited }

// AllowsCleanup reports whether the cluster has the retention that a release declares.
func (m Mark) AllowsCleanup(awaited int64, r Release) bool {
	isKnown := r.Replicas > 0
	return m.Serial >= awaited && isKnown && !m.AwaitsConsent() &&
		(r.Declared == "" || r.Declared == m.Release)
}

// markAfter returns the mark for a cluster that has had another before an attempt.
func (r keptRecord) markAfter(before Mark, release Release, succeeded bool) Mark {
	if !succeeded && before.Serial < r.Awaited {
		return before
	}
	next := Mark{Serial: max(before.Serial, r.Awaited), Release: before.Release}
	if len(r.Given) > 0 {
		next.Serial = max(next.Serial, r.Given[len(r.Given)-1])
	}
	hasGoneBack := before.Serial < r.Awaited && !r.Founded
	switch {
	case (hasGoneBack || before.AwaitsConsent()) && !(succeeded && release.AcceptsDeletion):
		next.Release = unconfirmed
	case succeeded:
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
	hasCaughtUp := k.last.Founded && next.Serial == k.last.Awaited
	if err != nil || next.Serial <= k.last.Awaited && !hasCaughtUp {
		return err
	}
	k.last.Founded = false
	k.last.Awaited = next.Serial
	return k.Write(ctx, k.last.Applied)
}
