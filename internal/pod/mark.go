package pod

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"strings"
	"time"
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
	// Serial is that of the last record which the cluster has followed, or was accepted with.
	Serial int64 `json:"serial"`
	// Release is the Release.Declared of the last declaration that was applied.
	Release string `json:"release,omitempty"`
	// Code is the value of acceptReturn for a cluster that has gone back. It is in the cluster, so
	// the hold outlasts the secret. Any start of pod 0 may be another return, and renews it.
	Code string `json:"code,omitempty"`
}

// ParseMark is the inverse of Mark.String. It returns the zero value for other texts.
func ParseMark(text string) (m Mark) {
	if json.Unmarshal([]byte(text), &m) != nil {
		return Mark{}
	}
	return m
}

func (m Mark) String() string {
	text, _ := json.Marshal(m) // Every field can be encoded.
	return string(text)
}

// AdmitsClients reports whether the cluster has not gone back, or has been accepted since. A
// declaration that merely fails keeps no client out.
func (m Mark) AdmitsClients(awaited int64) bool { return m.Serial >= awaited && m.Code == "" }

// AllowsCleanup reports whether the pod has the retention of a release: its settings and its
// declaration.
func (m Mark) AllowsCleanup(awaited int64, r Release) bool {
	isKnown := r.Replicas > 0
	return m.AdmitsClients(awaited) && isKnown && !r.Outdated &&
		(r.Declared == "" || r.Declared == m.Release)
}

// advance returns the mark for a cluster that has had another before an attempt. It updates
// Awaited and Founded. code is the one that accepts the present state of a cluster that has gone
// back.
func (r *keptRecord) advance(before Mark, release Release, succeeded bool, code string) Mark {
	isSound := before.AdmitsClients(r.Awaited)
	isAccepted := r.Founded || release.AcceptedReturn == code
	if len(r.Given) > 0 {
		r.Awaited = max(r.Awaited, r.Given[len(r.Given)-1])
	}
	next := before
	switch {
	case isSound, succeeded && isAccepted:
		r.Awaited = max(r.Awaited, before.Serial)
		next.Code = ""
		r.Founded = false
		next.Serial = r.Awaited
		if succeeded {
			next.Release = release.Declared
		}
	case !r.Founded:
		next.Code = code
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
	r := k.last
	k.code = cmp.Or(k.code, "r"+strings.ToLower(rand.Text()[:8]))
	next := r.advance(before, release, succeeded, k.code)
	k.awaitsCode = next.Code != ""
	if next != before {
		err = k.WriteMark(ctx, next.String())
	}
	if err != nil || r.Awaited == k.last.Awaited && r.Founded == k.last.Founded {
		return err
	}
	return k.store(ctx, r.with(r.Applied, time.Now()))
}

// AwaitsReturnCode reports whether the last Advance has left the cluster waiting for acceptReturn.
func (k *Keeper) AwaitsReturnCode() bool { return k.awaitsCode }
