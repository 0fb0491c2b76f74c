package credentials

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"

	"oncelog/cluster"
	"oncelog/internal/nodekey"
	"oncelog/internal/vfs"
)

// The files in Options.Dir.
const (
	RecordFile         = "cluster.json"
	TrustFile          = "ca.pem"
	IssuerFile         = "ca.key"
	CertificateFile    = "broker.key"
	SharedPasswordFile = "node.password"
	AdminPasswordFile  = "admin.password"
	RecallFile         = "recall.secret"
	recoveryFile       = "recovery.pub"
	theftFile          = "theft.json"
)

// The files in Options.Home.
const (
	KeyFile     = "node.key"
	nextKeyFile = "node.next.key"
)

const (
	public fs.FileMode = 0o644
	secret fs.FileMode = 0o600

	maxFileBytes = 4 << 20
)

// RejoinAdvice is the remedy for a node whose key or record is lost.
const RejoinAdvice = `run "oncelog join" on this node with a new token, which keeps its data; ` +
	`if the other voters are no majority, run "oncelog cluster recover" on another node instead`

// ErrNoDirectory means that a node would admit everyone to a secured cluster.
var ErrNoDirectory = errors.New(`this cluster is secured, but the node lacks the directory ` +
	`"secure": put it back, or run "oncelog secure" here with the flags of the first time; ` +
	`if the node cannot log in then, run "oncelog join" with a new token`)

// Options describe a node.
type Options struct {
	FS        vfs.FS
	Dir       string // the directory "secure"
	Home      string // of the metadata
	NodeID    int32
	Clustered bool
	Open      bool // the node admits clients without a login; a record takes precedence
	// Hosts returns the names for the node's certificate. It is nil if that is the user's own.
	Hosts func() []string
}

// A Store holds a node's credentials.
type Store struct {
	Options
	key    atomic.Pointer[nodekey.Key]      // nil if the node has none
	stored atomic.Pointer[cluster.Security] // the contents of RecordFile, or nil
	image  atomic.Pointer[func() *cluster.Image]
	keeper atomic.Pointer[Keeper]

	mu     sync.Mutex // guards the fields below
	dialed []dialed
	escrow escrow
}

// New returns a store with neither a key nor a record, whatever its files have.
func New(o Options) *Store { return &Store{Options: o} }

// Open reads the node's key and record, as far as they exist.
func Open(o Options) (*Store, error) {
	s := New(o)
	key, err := s.readKey(KeyFile)
	if err != nil {
		return nil, err
	}
	s.key.Store(key)
	record, err := ReadRecord(o.FS, o.Dir)
	// With the shared password, the directory may be a copy from another node or cluster.
	copied := s.exists(s.path(SharedPasswordFile)) && (record == nil || !s.Pins(record))
	switch {
	case copied:
	case err != nil:
		return nil, fmt.Errorf("%w: %s", err, RejoinAdvice)
	case record != nil && key == nil:
		return nil, fmt.Errorf("%s is missing: %s", filepath.Join(o.Home, KeyFile), RejoinAdvice)
	default:
		s.stored.Store(record)
	}
	return s, nil
}

// ReadRecord returns the record in a directory, or nil if there is none.
func ReadRecord(fsys vfs.FS, dir string) (*cluster.Security, error) {
	name := filepath.Join(dir, RecordFile)
	data, err := vfs.ReadFile(fsys, name, maxFileBytes)
	if err != nil {
		return nil, unlessMissing(err)
	}
	record := new(cluster.Security)
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields() // They may be restrictions of a later release.
	if err := d.Decode(record); err != nil {
		return nil, fmt.Errorf("%s is unusable (%w)", name, err)
	}
	return record, nil
}

func (s *Store) readKey(file string) (*nodekey.Key, error) {
	name := filepath.Join(s.Home, file)
	data, err := vfs.ReadFile(s.FS, name, maxFileBytes)
	if err != nil {
		return nil, unlessMissing(err)
	}
	key, err := nodekey.Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s is unusable (%w): %s", name, err, RejoinAdvice)
	}
	return key, nil
}

// Key returns the node's key, or nil.
func (s *Store) Key() *nodekey.Key { return s.key.Load() }

// SetKey replaces the node's key.
func (s *Store) SetKey(key *nodekey.Key) error {
	err := vfs.MakeDir(s.FS, s.Home)
	if err == nil {
		err = s.write(filepath.Join(s.Home, KeyFile), key.Encode(), secret)
	}
	if err == nil {
		s.key.Store(key)
	}
	return err
}

// EnsureKey creates the node's key unless it has one.
func (s *Store) EnsureKey() error {
	if s.Key() != nil {
		return nil
	}
	return s.SetKey(nodekey.New())
}

// PublicParts returns what the record has of a key. It takes milliseconds.
func PublicParts(key *nodekey.Key) cluster.NodeKey {
	return cluster.NodeKey{
		Public: key.Public(), Recipient: key.Opener().Recipient(),
		Password: cluster.NewScramCredential(cluster.ScramSHA512, key.Password(),
			[]byte(nodekey.ID(key.Public()))),
	}
}

// Record returns the newest record that the node knows, or nil. A node replays old metadata after
// its start, so that may be the stored one.
func (s *Store) Record() *cluster.Security {
	stored := s.stored.Load()
	image := s.image.Load()
	if image == nil {
		return stored
	}
	committed := (*image)().Security()
	switch {
	case committed.Version == 0:
		return stored
	case stored == nil:
		return committed
	case committed.Version < stored.Version, stored.Version == 0 && !s.Pins(committed):
		return stored
	}
	return committed
}

// StoredVersion returns the version with which the node would start, or 0.
func (s *Store) StoredVersion() int64 {
	if stored := s.stored.Load(); stored != nil {
		return stored.Version
	}
	return 0
}

// SetRecord stores a record for the next start.
func (s *Store) SetRecord(record *cluster.Security) error {
	data, _ := json.Marshal(record) // Every field can be encoded.
	err := s.write(s.path(RecordFile), append(data, '\n'), secret)
	if err == nil {
		s.stored.Store(record)
	}
	return err
}

// Draft stores the record with which this node will be the first of a cluster. admin is as in
// cluster.Security, or nil if the metadata has that user already.
func (s *Store) Draft(admin []byte) error {
	record, err := s.FromFiles()
	if err == nil {
		err = s.EnsureKey()
	}
	if err != nil {
		return err
	}
	record.Admin = admin
	record.Pin(s.NodeID, PublicParts(s.Key()))
	return s.SetRecord(record)
}

func pinsOf(record *cluster.Security) (p nodekey.Pins) {
	if record == nil {
		return p
	}
	p.Version = record.Version
	p.Branch = record.Branch
	for _, n := range record.Nodes {
		for _, k := range n.Keys {
			p.Keys = append(p.Keys, k.Public)
		}
	}
	return p
}

// Pins reports whether a record, which may be nil, has the node's key.
func (s *Store) Pins(record *cluster.Security) bool {
	key := s.Key()
	return key != nil && pinsOf(record).Has(key.Public())
}

// CheckJoiner returns why this node cannot admit a key, or nil.
func (s *Store) CheckJoiner(key *cluster.NodeKey) error {
	if _, err := nodekey.Seal(key.Recipient, nil); err != nil ||
		len(key.Public) != ed25519.PublicKeySize {
		return errors.New("the node's key is malformed")
	}
	if !s.Pins(s.Record()) {
		return errNotPinned
	}
	return nil
}

var errNotPinned = errors.New("this node has no key of its own yet: try again")

// Endorse returns the chain for a key that has just been pinned, and a record that pins it.
func (s *Store) Endorse(public []byte) ([][]byte, *cluster.Security, error) {
	key := s.Key()
	record := s.Record()
	if pins := pinsOf(record); !pins.Has(public) || !pins.Has(key.Public()) {
		return nil, nil, errNotPinned
	}
	chain, err := key.Endorse(public, pinsOf(record))
	return chain, record, err
}

// Erase removes the node's keys, and with them its way to any secret in the metadata.
func (s *Store) Erase() error {
	names, err := s.authorityFiles()
	names = append(names, filepath.Join(s.Home, KeyFile), filepath.Join(s.Home, nextKeyFile))
	for _, name := range names {
		err = errors.Join(err, s.remove(name))
	}
	return err
}

func (s *Store) path(file string) string { return filepath.Join(s.Dir, file) }

func (s *Store) exists(name string) bool {
	_, err := s.FS.Stat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

// read returns nil for a file that does not exist.
func (s *Store) read(name string) ([]byte, error) {
	data, err := vfs.ReadFile(s.FS, name, maxFileBytes)
	return data, unlessMissing(err)
}

// write replaces a file unless it is up to date.
func (s *Store) write(name string, data []byte, mode fs.FileMode) error {
	if old, err := s.read(name); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return vfs.WriteFileShared(s.FS, name, data, mode)
}

func (s *Store) remove(name string) error {
	if !s.exists(name) {
		return nil
	}
	if err := s.FS.Remove(name); unlessMissing(err) != nil {
		return err
	}
	return s.FS.SyncDir(filepath.Dir(name))
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
