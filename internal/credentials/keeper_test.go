package credentials

import (
	"bytes"
	"context"
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A site is a cluster whose node 0 is the controller. Its last node never votes.
type site struct {
	t      *testing.T
	record *cluster.Security
	disks  []vfs.FS
	stores []*Store
}

func newSite(t *testing.T) *site {
	s := &site{t: t}
	for id := range 4 {
		s.disks = append(s.disks, vfs.NewMem())
		must(t, s.disks[id].MkdirAll("/data/secure", 0o700))
		store := New(s.options(id, s.disks[id]))
		must(t, store.EnsureKey())
		s.stores = append(s.stores, store)
	}
	must(t, s.stores[0].EnsureAuthority())
	var err error
	s.record, err = s.stores[0].FromFiles()
	must(t, err)
	s.record.Version = 1
	for id, store := range s.stores {
		s.record.Pin(int32(id), PublicParts(store.Key()))
	}
	for id, store := range s.stores {
		must(t, store.SetRecord(s.record))
		s.start(id, s.disks[id])
	}
	s.settle()
	return s
}

func (s *site) options(id int, disk vfs.FS) Options {
	return Options{
		FS: disk, Dir: "/data/secure", Home: "/data", NodeID: int32(id), Clustered: true,
		Hosts: func() []string { return []string{"localhost"} },
	}
}

func (s *site) members() []Member {
	return []Member{{0, true, true}, {1, true, true}, {2, true, true}, {3, false, false}}
}

func (s *site) start(id int, disk vfs.FS) {
	store, err := Open(s.options(id, disk))
	must(s.t, err)
	s.stores[id] = store
	store.NewKeeper(KeeperOptions{
		Log: slog.New(slog.DiscardHandler), Members: s.members,
		Image:     func() *cluster.Image { return new(cluster.Image).WithSecurity(s.record) },
		BucketKey: func() []byte { return nil },
		Change: func(_ context.Context, c cluster.SecurityChange) error {
			if c.Base != s.record.Version {
				return kerr.InvalidUpdateVersion
			}
			s.commit(&c.Next)
			return nil
		},
		Certify: func(_ context.Context, request []byte) ([]byte, error) {
			return s.stores[0].Certify(request)
		},
		Renewed: func() {}, Switched: func() {},
		Settled: func(*cluster.Image) error { return nil },
	})
}

func (s *site) commit(next *cluster.Security) {
	next.Version = s.record.Version + 1
	s.record = next
}

// settle takes steps until no node changes the record.
func (s *site) settle() {
	s.t.Helper()
	for range 10 {
		before := s.record
		for _, store := range s.stores {
			must(s.t, store.Keeper().Step(s.t.Context()))
		}
		if s.record == before {
			return
		}
	}
	s.t.Fatal("the record keeps changing")
}

func (s *site) rotate(step Step) {
	s.t.Helper()
	next, err := Rotate(s.record, step, Plaintexts{}, s.members())
	must(s.t, err)
	s.commit(next)
	s.settle()
}

func (s *site) wantTrustedBy(roots []byte) {
	s.t.Helper()
	for _, store := range s.stores {
		id, err := store.Certificate()
		must(s.t, err)
		must(s.t, verify(id, roots))
	}
}

func TestCertificatesLastForFiveYears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		roots := Trusted(s.record)
		for range 61 {
			time.Sleep(30 * day)
			s.wantTrustedBy(roots)
			s.settle()
		}
	})
}

func TestOnlyVotersHaveTheAuthority(t *testing.T) {
	s := newSite(t)
	for id, store := range s.stores {
		secrets, err := store.Secrets(s.record)
		must(t, err)
		if has := secrets.HasIssuer(s.record); has != s.members()[id].Voter {
			t.Errorf("node %d has the key: %v", id, has)
		}
	}
}

func TestClientsWithBothAuthoritiesNeverFail(t *testing.T) {
	s := newSite(t)
	old := Trusted(s.record)
	s.rotate(Begin)
	s.wantTrustedBy(old)
	both := Trusted(s.record)
	s.rotate(Switch)
	s.wantTrustedBy(both)
	s.rotate(Undo)
	s.wantTrustedBy(old)
	s.rotate(Switch)
	s.rotate(Finish)
	s.wantTrustedBy(both)
	if bytes.Contains(Trusted(s.record), old) {
		t.Error("the old authority is still trusted")
	}
	for id, store := range s.stores {
		if names, _ := store.authorityFiles(); len(names) > 1 {
			t.Errorf("node %d has %v", id, names)
		}
	}
}

func TestNodeCanLogInAfterAFailureAtEachStepOfARotation(t *testing.T) {
	for allowed, failed := 0, true; failed; allowed++ {
		s := newSite(t)
		old := s.stores[1].Key()
		left := allowed
		s.start(1, vfs.Inject(s.disks[1], func(op vfs.Op) error {
			if op.Kind.Changes() {
				left--
			}
			if left < 0 {
				return syscall.EIO
			}
			return nil
		}))
		next := s.record.Clone()
		next.Generation++
		s.commit(next)
		for range 4 {
			_ = s.stores[1].Keeper().Step(t.Context()) // The disk fails at some point.
		}
		failed = left < 0
		s.start(1, s.disks[1])
		if !s.stores[1].Pins(s.record) {
			t.Fatalf("after %d changes, the node's key is not pinned", allowed)
		}
		s.settle()
		secrets := Plaintexts{}
		secrets.Open(s.record, old.Opener())
		if pinsOf(s.record).Has(old.Public()) || secrets.HasIssuer(s.record) {
			t.Fatalf("after %d changes, the old key still serves", allowed)
		}
	}
}

func TestBackupYieldsTheAuthorityOnlyWithTheRecoveryKey(t *testing.T) {
	s := newSite(t)
	if IsRecoverable(s.stores[3].ForBackup(nil)) {
		t.Error("the authority is recoverable without a key")
	}
	text, recipient := NewRecoveryKey()
	next := s.record.Clone()
	next.RecoveryKey = recipient
	s.commit(next)
	s.settle()
	backup := s.stores[3].ForBackup(nil)
	secrets := Plaintexts{}
	for _, opener := range []nodekey.Opener{s.stores[0].Key().Opener(), nodekey.New().Opener()} {
		secrets.Open(backup, opener)
	}
	if len(secrets) > 0 {
		t.Error("a node's key opens the backup")
	}
	keys, err := objstore.ParseKeyring(text)
	must(t, err)
	secrets.Recover(backup, keys)
	if !secrets.HasIssuer(backup) {
		t.Error("the recovery key does not open the backup")
	}
}
