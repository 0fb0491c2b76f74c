package sasl

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"oncelog/config"
	"oncelog/internal/sleep"
)

const (
	// fetchInterval is the minimum time between fetches, whatever key ids peers send.
	fetchInterval = time.Second
	// fetchWait is how long a login waits for a fetch.
	fetchWait = 3 * time.Second
	// maxKeysTried bounds the signature checks for a token without a key id.
	maxKeysTried = 8
	minRSABits   = 2048
)

// keySet caches an identity provider's keys. A login refreshes them if they are old or lack its
// key. While the provider fails, the last keys stay in use.
type keySet struct {
	source             *endpoint
	maxAge, maxBackoff time.Duration
	log                *slog.Logger
	ctx                context.Context // of the fetches; ends with close
	cancel             context.CancelFunc

	mu              sync.Mutex
	keys            []jose.JSONWebKey
	fetched, warned time.Time
	nextFetch       time.Time
	backoff         time.Duration // 0 unless the last fetch failed
	skipped         string        // by the last fetch, so that it is logged once
	fetching        chan struct{} // closed when the fetch ends; nil without one
}

// openKeySet reads the keys. As in Kafka, it retries a URL until the maximum backoff has passed.
func openKeySet(cfg *config.Broker, source *endpoint, log *slog.Logger) (*keySet, error) {
	millis := func(key string) time.Duration {
		n := min(cfg.Int(oauthPrefix+"jwks.endpoint."+key), maxMillis)
		return time.Duration(max(n, 1)) * time.Millisecond
	}
	s := &keySet{
		source: source, log: log,
		maxAge:     max(millis("refresh.ms"), fetchInterval),
		maxBackoff: millis("retry.backoff.max.ms"),
	}
	if source.file != "" {
		s.maxAge = fetchInterval
		s.maxBackoff = 0
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	deadline := time.Now().Add(s.maxBackoff)
	keys, err := s.read()
	for wait := millis("retry.backoff.ms"); err != nil && wait < time.Until(deadline); wait *= 2 {
		sleep.For(s.ctx, wait)
		keys, err = s.read()
	}
	if err == nil && len(keys) == 0 {
		err = errors.New("no key for signatures: RSA of at least 2048 bits, EC or Ed25519")
		if s.skipped != "" {
			err = fmt.Errorf("%w; skipped %s", err, s.skipped)
		}
	}
	if err != nil {
		s.cancel()
		return nil, err
	}
	s.keys = keys
	s.fetched = time.Now()
	return s, nil
}

func (s *keySet) read() ([]jose.JSONWebKey, error) {
	text, err := s.source.get(s.ctx)
	if err != nil {
		return nil, err
	}
	keys, reasons, err := parseKeys(text)
	skipped := strings.Join(reasons[:min(len(reasons), 20)], "; ")
	s.mu.Lock()
	changed := err == nil && skipped != s.skipped
	if changed {
		s.skipped = skipped
	}
	s.mu.Unlock()
	if changed && skipped != "" {
		s.log.Warn("some keys of "+jwksKey+" are skipped", "reasons", skipped)
	}
	return keys, err
}

// verify returns the payload if one of the keys signed it.
func (s *keySet) verify(ctx context.Context, signed *jose.JSONWebSignature) ([]byte, error) {
	header := signed.Signatures[0].Header
	fits := func(key jose.JSONWebKey) bool {
		return (header.KeyID == "" || key.KeyID == header.KeyID) &&
			(key.Algorithm == "" || key.Algorithm == header.Algorithm)
	}
	if done := s.refresh(fits); done != nil {
		select {
		case <-done:
		case <-time.After(fetchWait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	s.mu.Lock()
	keys := s.keys
	s.mu.Unlock()
	tried := 0
	for _, key := range keys {
		if fits(key) && tried < maxKeysTried {
			tried++
			if payload, err := signed.Verify(key.Key); err == nil {
				return payload, nil
			}
		}
	}
	if tried == 0 {
		return nil, fmt.Errorf("the key set has no key %.64q for %s",
			header.KeyID, header.Algorithm)
	}
	return nil, errors.New("the token's signature is wrong")
}

// refresh starts a fetch if the keys are old or none fits. It returns a channel if the fetch is
// worth waiting for.
func (s *keySet) refresh(fits func(jose.JSONWebKey) bool) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := slices.ContainsFunc(s.keys, fits)
	if known && time.Since(s.fetched) < s.maxAge || s.ctx.Err() != nil {
		return nil
	}
	if s.fetching == nil {
		s.fetching = make(chan struct{})
		go s.fetch(time.Until(s.nextFetch), s.fetching)
	}
	if known && s.backoff > 0 && time.Since(s.nextFetch) < time.Minute {
		return nil // the provider has just failed
	}
	return s.fetching
}

func (s *keySet) fetch(delay time.Duration, done chan<- struct{}) {
	defer close(done)
	if !sleep.For(s.ctx, delay) {
		return
	}
	keys, err := s.read()
	if s.record(keys, err, time.Now()) && s.ctx.Err() == nil {
		s.log.Warn("cannot refresh the keys of "+jwksKey+"; the previous keys stay in use",
			slog.Any("error", err))
	}
}

// record stores the result of a fetch and reports whether a warning is due.
func (s *keySet) record(keys []jose.JSONWebKey, err error, now time.Time) (warn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.keys = keys
		s.fetched = now
		s.backoff = 0
	} else {
		s.backoff = max(min(2*s.backoff, s.maxBackoff), fetchInterval)
		warn = now.Sub(s.warned) >= time.Minute
		if warn {
			s.warned = now
		}
	}
	s.fetching = nil
	s.nextFetch = now.Add(max(s.backoff, fetchInterval))
	return warn
}

func (s *keySet) close() {
	s.cancel()
	s.mu.Lock()
	done := s.fetching
	s.mu.Unlock()
	if done != nil {
		<-done
	}
}
