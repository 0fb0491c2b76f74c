package credentials

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
	"oncelog/internal/sleep"
)

const (
	checkInterval = 15 * time.Second
	retryInterval = time.Second
	stepTimeout   = 10 * time.Second
	turnTime      = 50 * time.Millisecond // about what one change of the record takes
)

// KeeperOptions connect a Keeper to its node. The functions are called concurrently.
type KeeperOptions struct {
	Log       *slog.Logger
	Image     func() *cluster.Image
	Changed   func() <-chan struct{} // is closed with the next image
	Members   func() []Member
	BucketKey func() []byte // the recipient, or nil
	Change    func(context.Context, cluster.SecurityChange) error
	Certify   Certifier

	// Seed, if not nil, is the policy for a cluster that has never had an admin.
	Seed *cluster.Security
	// Withdrawn is called after each new record and periodically, Renewed after each new
	// certificate, and Switched after one from another authority. Settled is called once the files
	// are up to date.
	Withdrawn, Renewed, Switched func()
	Settled                      func(*cluster.Image) error
}

// A Keeper renews the credentials of a running node.
type Keeper struct {
	KeeperOptions
	store   *Store
	problem atomic.Pointer[error] // of the last step
	turn    chan struct{}         // capacity 1; its holder takes a step
	storing chan struct{}         // likewise for the record's file
	issuer  string                // of the certificate at the last step; guarded by turn
}

// NewKeeper returns the keeper of a store. The image must be available from now on.
func (s *Store) NewKeeper(o KeeperOptions) *Keeper {
	k := &Keeper{
		KeeperOptions: o, store: s, turn: make(chan struct{}, 1), storing: make(chan struct{}, 1),
	}
	k.problem.Store(new(error))
	if s.Clustered {
		s.image.Store(&o.Image)
	}
	s.keeper.Store(k)
	return k
}

// Keeper returns the store's keeper, or nil before the node has opened its metadata.
func (s *Store) Keeper() *Keeper { return s.keeper.Load() }

// Problem returns the error of the last step.
func (k *Keeper) Problem() error { return *k.problem.Load() }

// Follow applies each new record until ctx is done. It never waits for another node.
func (k *Keeper) Follow(ctx context.Context) {
	for last := k.store.Record(); ctx.Err() == nil; {
		changed := k.Changed()
		if record := k.store.Record(); record != last {
			last = record
			k.Withdrawn()
			k.store.closeWithdrawn()
			_ = k.storeRecord() // The next step repeats it, and reports the error.
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (k *Keeper) storeRecord() error {
	k.storing <- struct{}{}
	defer func() { <-k.storing }()
	record := k.store.Record()
	if record == k.store.stored.Load() {
		return nil
	}
	return k.store.SetRecord(record)
}

// Await returns once the node may serve clients: the metadata has the policy that it needs, and
// clients would accept its certificate. The image must be current. waits gets each reason.
func (k *Keeper) Await(ctx context.Context, waits func(error)) error {
	for pause := time.Millisecond; ; pause = min(2*pause, retryInterval) {
		err := k.found(ctx)
		if err == nil {
			err = k.Step(ctx)
			if k.isServable() {
				return nil
			}
		}
		if pause == retryInterval {
			waits(err)
		}
		if !sleep.For(ctx, pause) {
			return ctx.Err()
		}
	}
}

// isServable leaves the certificate of a node without a record to its start and its listeners.
func (k *Keeper) isServable() bool {
	record := k.store.Record()
	return record == nil || k.store.Hosts == nil || k.store.CheckCertificate(record) == nil
}

// found commits a draft, a seed, or the stored record if the metadata has lost that.
func (k *Keeper) found(ctx context.Context) error {
	im := k.Image()
	committed := im.Security()
	next := k.store.Record()
	seeds := next == nil && k.Seed != nil && im.ScramUser(cluster.AdminUser) == nil
	if seeds {
		next = k.Seed
	}
	if next == nil || next == k.Image().Security() {
		return nil
	}
	if !seeds && !k.store.Pins(next) {
		return fmt.Errorf("%s lacks this node's key: %s", RecordFile, RejoinAdvice)
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	err := k.Change(ctx, cluster.SecurityChange{Base: committed.Version, Next: *next})
	if seeds && errors.Is(err, kerr.UnsupportedVersion) { // A node runs an earlier release.
		return nil
	}
	if err == nil && k.store.Record() != k.Image().Security() {
		return errors.New("the security policy has not arrived yet")
	}
	return err
}

// A trigger has the parts of the metadata on which a step depends.
type trigger struct {
	record     *cluster.Security
	admin      *cluster.ScramUser
	controller int32
}

// Run takes the steps that are due until ctx is done. Await must have returned.
func (k *Keeper) Run(ctx context.Context) {
	var last trigger
	var members []Member
	due := time.NewTimer(0)
	defer due.Stop()
	for isDue := false; ctx.Err() == nil; {
		changed := k.Changed()
		im := k.Image()
		now := trigger{k.store.Record(), im.ScramUser(cluster.AdminUser), im.ControllerID}
		if current := k.Members(); isDue || now != last || !slices.Equal(current, members) {
			last = now
			members = current
			wait := checkInterval
			if k.Step(ctx) != nil {
				wait = retryInterval
			}
			due.Reset(wait)
		}
		select {
		case <-changed:
			isDue = false
		case <-due.C:
			isDue = true
			k.Withdrawn() // Not at once, so that a change of a password gets its response.
		case <-ctx.Done():
		}
	}
}

// Step makes the changes that are due now.
func (k *Keeper) Step(ctx context.Context) error { return k.step(ctx, false) }

// Renew is like Step, and replaces the generated certificate in any case.
func (k *Keeper) Renew(ctx context.Context) error { return k.step(ctx, true) }

func (k *Keeper) step(ctx context.Context, renew bool) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var err error
	if record := k.store.Record(); record != nil {
		err = k.advance(ctx, record)
	}
	if IsOutdated(err) { // The other change causes another step.
		err = nil
		// All nodes change the record at once in a rotation, and would collide again.
		sleep.For(ctx, rand.N(turnTime*time.Duration(1+len(k.Members()))))
	}
	err = errors.Join(err, k.renew(ctx, renew), k.Settled(k.Image()))
	k.noteIssuer()
	k.problem.Store(&err)
	return err
}

// noteIssuer also notices a certificate that a command has written.
func (k *Keeper) noteIssuer() {
	if k.store.Hosts == nil {
		return
	}
	id, err := k.store.Certificate()
	if err != nil {
		return
	}
	last := k.issuer
	k.issuer = id.Certificate.Leaf.Issuer.String()
	if last != "" && last != k.issuer {
		k.Switched()
	}
}

// IsOutdated reports whether a change has failed because another one came first.
func IsOutdated(err error) bool { return errors.Is(err, kerr.InvalidUpdateVersion) }

// advance brings the files in line with a record, and commits this node's next change.
func (k *Keeper) advance(ctx context.Context, record *cluster.Security) error {
	s := k.store
	if err := k.storeRecord(); err != nil {
		return err
	}
	v := &view{
		node: s.NodeID, members: k.Members(), controller: k.Image().ControllerID == s.NodeID,
		bucketKey: k.BucketKey(),
	}
	err := k.prepareKeys(v, record)
	if err == nil {
		v.secrets, err = s.Secrets(record)
	}
	if err == nil {
		err = errors.Join(s.WriteFiles(record, v.kept(record)), s.dropShared(record))
	}
	if next := v.plan(record); err == nil && !reflect.DeepEqual(next, record.Clone()) {
		err = k.Change(ctx, cluster.SecurityChange{Base: record.Version, Next: *next})
	}
	return err
}

// prepareKeys takes the steps of a replacement that change files.
func (k *Keeper) prepareKeys(v *view, record *cluster.Security) (err error) {
	s := k.store
	name := filepath.Join(s.Home, nextKeyFile)
	v.key = s.Key()
	v.next, _ = s.readKey(nextKeyFile) // A damaged one is replaced.
	own := record.Node(s.NodeID)
	switch {
	case v.needsNextKey(record):
		v.next = nodekey.New() // A thief may have the key of an earlier attempt.
		return s.write(name, v.next.Encode(), secret)
	case own != nil && indexOf(own.Keys, v.key) == 0 && indexOf(own.Keys, v.next) == 1:
		chain, err := v.key.Endorse(v.next.Public(), pinsOf(record))
		if err == nil {
			v.key, err = v.next.WithChain(chain)
		}
		if err == nil {
			err = s.SetKey(v.key)
		}
		if err != nil {
			v.key = s.Key()
			return fmt.Errorf("replace the node's key: %w", err)
		}
		k.Log.Info("replaced this node's key", "key", nodekey.ID(v.key.Public()))
	}
	return s.remove(name)
}

// dropShared removes the passwords that all nodes have had, once the record has retired them.
func (s *Store) dropShared(record *cluster.Security) error {
	if record.Shared || !s.exists(s.path(SharedPasswordFile)) {
		return nil
	}
	if record.AdminNode != s.NodeID {
		if err := s.remove(s.path(AdminPasswordFile)); err != nil {
			return err
		}
	}
	return s.remove(s.path(SharedPasswordFile))
}

func (k *Keeper) renew(ctx context.Context, anyway bool) error {
	s := k.store
	if s.Hosts == nil {
		return nil
	}
	policy, err := s.Policy()
	if err != nil || !anyway && !s.IsDue(policy) {
		return err
	}
	var remote Certifier
	if s.Record() != nil {
		remote = k.Certify
	}
	if err := s.Renew(ctx, policy, remote); err != nil {
		return fmt.Errorf("renew the certificate: %w", cmp.Or(adviseOnIssuer(err), err))
	}
	k.Renewed()
	return nil
}

func adviseOnIssuer(err error) error {
	if !errors.Is(err, ErrNoIssuer) {
		return nil
	}
	return fmt.Errorf(`%w: put %s back, or run "oncelog secure rotate authority"`, err, IssuerFile)
}
