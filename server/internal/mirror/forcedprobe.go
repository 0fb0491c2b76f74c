package mirror

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/sleep"
)

const (
	// probeTime is how long a forced promotion waits for a source that has long been silent. If the
	// source responds, up to probeReadings readings follow the first, probePause apart and within
	// readingTime.
	probeTime     = 1500 * time.Millisecond
	readingTime   = 5 * time.Second
	probeReadings = 3
	probePause    = 500 * time.Millisecond
)

// probe reports whether the source responds, and which partitions are written there.
func (d *director) probe(ctx context.Context) (answers bool, written notes) {
	// A source that hangs must leave time for the promotion itself.
	ctx, cancel := context.WithTimeout(ctx, d.link.node.RequestTimeout()/2)
	defer cancel()
	patience := probeTime
	if time.Since(d.heard) < readingTime { // It may only pause.
		patience = readingTime
	}
	describing, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	l, err := d.link.source.describeAny(describing)
	if err != nil {
		return isRefusal(err), nil
	}
	ctx, cancel = context.WithTimeout(ctx, readingTime)
	defer cancel()
	names := d.writable(l)
	before := d.link.source.knownEnds(ctx, l, names)
	for n := 0; n < probeReadings && written == nil && sleep.For(ctx, probePause); n++ {
		after := d.link.source.knownEnds(ctx, l, names)
		for _, name := range names {
			id := l.topics[name].id.String()
			for i, end := range after[id] {
				k := key{id, int32(i)}
				if before.has(k) && before.of(k) >= 0 && end > before.of(k) {
					written.add(name, k.Index, "it is still written on the source")
				}
			}
		}
	}
	return true, written
}

// isRefusal reports whether an error shows that the source runs, but has not accepted the mirror.
func isRefusal(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, failed := errors.AsType[*net.OpError](err)
	return untrusted || failed && op.Op == "remote error" ||
		errors.Is(err, kerr.SaslAuthenticationFailed)
}

// writable returns the topics of the source that clients write to.
func (d *director) writable(l *layout) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.topics)), func(name string) bool {
		return cluster.IsInternal(name) &&
			(name != cluster.ConsumerOffsets || d.inventory.hidden[name])
	})
}
