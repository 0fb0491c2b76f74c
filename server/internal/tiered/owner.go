package tiered

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
)

// hangTime is longer than a store's own timeouts.
const hangTime = 5 * time.Minute

var (
	errForeign = errors.New(`another copy of this cluster writes to the bucket, so this one has ` +
		`stopped: end the other, and run "oncelog backup now --take-over"`)
	errOtherBucket = errors.New(`the bucket is not the one that this cluster has used, so ` +
		`nothing is copied: mount it, correct ` + urlSetting +
		`, or run "oncelog backup now --take-over"`)
)

// keepToken checks the token, and replaces it if this node has just started or directs. So a copy
// of the directories is out of date before anything more is uploaded.
func (s *Service) keepToken() {
	failures := 0
	unconfirmed := 0
	replaced := false
	for {
		if acquire(s.ctx, s.checking) != nil {
			return
		}
		watch := time.AfterFunc(hangTime, s.bucketHangs)
		err := s.checkToken(s.ctx, !replaced || directorOf(s.Image()) == s.NodeID)
		watch.Stop()
		wait := s.Duration(taskSetting)
		switch {
		case err == nil && s.Image().Bucket().Confirmed == "":
			// The first token is not confirmed yet, or not even written.
			wait = s.backoff(unconfirmed)
			unconfirmed++
		case err == nil:
			failures = 0
			unconfirmed = 0
			replaced = true
			s.owns.Store(true)
		case err == errForeign, err == errOtherBucket:
			s.owns.Store(false)
		default:
			wait = s.backoff(failures)
			failures++
		}
		if s.ctx.Err() == nil && (err != errOvertaken || failures > 3) {
			s.problems.set(tokenWork, "", err)
		}
		<-s.checking
		select {
		case <-time.After(wait):
		case <-s.recheck:
		case <-s.ctx.Done():
			return
		}
	}
}

// bucketHangs ends the round, whose pins would otherwise hold back retention for as long as a
// directory's server is away.
func (s *Service) bucketHangs() {
	s.owns.Store(false)
	s.problems.set(tokenWork, "", errors.New("it does not answer"))
	if r := s.round.Load(); r != nil {
		r.cancel()
	}
}

func (s *Service) checkToken(ctx context.Context, replace bool) error {
	before := s.Image().Bucket().Token
	tokens, err := s.listTokens(ctx)
	if err != nil {
		return err
	}
	b := s.Image().Bucket()
	confirmed, err := judgeTokens(b, tokens)
	if err != nil { // the image may lag, or the listing
		ctx, cancel := context.WithTimeout(ctx, s.RequestTimeout())
		defer cancel()
		if failed := s.Barrier(ctx); failed != nil {
			return failed
		}
		if s.Image().Bucket().Token != before {
			return errOvertaken
		}
	}
	if err == nil && confirmed == "" {
		err = s.checkRestored(ctx)
	}
	if err != nil || !replace {
		return err
	}
	return s.replaceToken(ctx, b.Token, b.Token, confirmed, tokens)
}

// checkRestored keeps a cluster that has objects and no token in the bucket, as after a restore,
// from taking an empty mount point for a new bucket.
func (s *Service) checkRestored(ctx context.Context) error {
	for l := range s.Image().RemoteLogs() {
		if l.Manifest == "" {
			continue
		}
		_, err := bucket.ReadManifest(ctx, s.store, l.Manifest)
		if errors.Is(err, objstore.ErrNoDir) {
			return errOtherBucket
		}
		if errors.Is(err, objstore.ErrDamaged) {
			return nil
		}
		return err
	}
	return nil
}

func (s *Service) listTokens(ctx context.Context) (tokens []string, err error) {
	dir := s.home().Tokens()
	for key, err := range s.store.List(ctx, dir) {
		if errors.Is(err, objstore.ErrNoDir) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, strings.TrimPrefix(key, dir))
	}
	return tokens, nil
}

// judgeTokens returns the latest of the cluster's tokens that the bucket has.
func judgeTokens(b cluster.Bucket, tokens []string) (confirmed string, err error) {
	for _, t := range tokens {
		if n := bucket.TokenNumber(t); n > 0 && n >= bucket.TokenNumber(b.Token) &&
			strings.TrimSuffix(t, objstore.TempSuffix) != b.Token {
			return "", errForeign
		}
	}
	for _, t := range []string{b.Token, b.Confirmed} {
		if t == "" || slices.Contains(tokens, t) {
			return t, nil
		}
	}
	return "", errOtherBucket
}

// replaceToken registers and writes the successor of after, and deletes the tokens that precede the
// confirmed one.
func (s *Service) replaceToken(
	ctx context.Context, current, after, confirmed string, tokens []string,
) error {
	next := bucket.NextToken(after)
	dir := s.home().Tokens()
	err := s.change(ctx, cluster.BucketChange{Token: next, Confirmed: confirmed, Replaces: current},
		func(im *cluster.Image) bool { return im.Bucket().Token == next })
	if err != nil && s.Image().Bucket().Token != current {
		return errOvertaken
	}
	if err == nil && confirmed == "" { // the first use of this bucket
		err = objstore.MakeDir(s.Store, string(s.home()))
	}
	if err == nil {
		err = objstore.PutBytes(ctx, s.store, dir+next, []byte(next+"\n"))
	}
	for _, t := range tokens {
		if n := bucket.TokenNumber(t); err == nil && n > 0 && n < bucket.TokenNumber(confirmed) {
			err = s.store.Delete(ctx, dir+t)
		}
	}
	return err
}

// takeOver makes the bucket this cluster's, whatever tokens it has. Another copy then stops.
func (s *Service) takeOver(ctx context.Context) error {
	if err := acquire(ctx, s.checking); err != nil {
		return err
	}
	defer func() { <-s.checking }()
	tokens, err := s.listTokens(ctx)
	if err != nil {
		return err
	}
	now := time.Now()
	err = s.change(ctx, cluster.BucketChange{Break: now},
		func(im *cluster.Image) bool { return im.Bucket().Break >= now.UnixMicro() })
	if err != nil {
		return err
	}
	current := s.Image().Bucket().Token
	tokens = slices.DeleteFunc(tokens, func(t string) bool { return bucket.TokenNumber(t) == 0 })
	latest := slices.Max(append(tokens, current))
	if err := s.replaceToken(ctx, current, latest, "", nil); err != nil {
		return err
	}
	err = s.checkToken(ctx, true)
	if err == nil {
		s.owns.Store(true)
		s.problems.set(tokenWork, "", nil)
	}
	return err
}
