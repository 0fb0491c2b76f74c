package mirror

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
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

// A probing is what a forced promotion has found out about the source.
type probing struct {
	began   time.Time
	answers bool
	written notes // the partitions that are written there
	unasked notes // why the mirror could not ask, unless the source was silent
}

// probe finds out whether the source still takes writes.
func (d *director) probe(ctx context.Context) (p probing) {
	p.began = time.Now()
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
	p.answers = err == nil || isRefusal(err)
	if !p.answers && !isSilence(err) {
		p.unasked.add("", -1, fmt.Sprintf("The source may still take writes, because the mirror "+
			"cannot ask it: %.300v", err))
	}
	if err != nil {
		return p
	}
	ctx, cancel = context.WithTimeout(ctx, readingTime)
	defer cancel()
	names := d.writable(l)
	before := d.link.source.knownEnds(ctx, l, names, asDebugger)
	for n := 0; n < probeReadings && p.written == nil && sleep.For(ctx, probePause); n++ {
		after := d.link.source.knownEnds(ctx, l, names, asDebugger)
		for _, name := range names {
			id := l.topics[name].id.String()
			for i, end := range after[id] {
				k := key{id, int32(i)}
				if before.has(k) && before.of(k) >= 0 && end > before.of(k) {
					p.written.add(name, k.Index, "it is still written on the source")
				}
			}
		}
	}
	return p
}

// isSilence reports whether an error is that of a source which is down.
func isSilence(err error) bool {
	_, failed := errors.AsType[*net.OpError](err)
	return failed || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// isRefusal reports whether an error shows that the source runs, but has not accepted the mirror.
func isRefusal(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	op, failed := errors.AsType[*net.OpError](err)
	return untrusted || failed && op.Op == "remote error" ||
		errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, errNeedsLogin)
}

// writable returns the topics of the source that clients write to.
func (d *director) writable(l *layout) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.topics)), func(name string) bool {
		return cluster.IsInternal(name) &&
			(name != cluster.ConsumerOffsets || d.inventory.hidden[name])
	})
}
