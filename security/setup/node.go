package setup

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/credentials"
	"oncelog/internal/member"
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// Admin is the name of the super user.
const Admin = cluster.AdminUser

const (
	policyFile   = "policy.json"
	caFile       = credentials.TrustFile
	caKeyFile    = credentials.IssuerFile
	trustFile    = "trust.pem"
	keyFile      = credentials.CertificateFile
	passwordFile = credentials.AdminPasswordFile
	closingFile  = "closing"
	pendingFile  = "admin.pending"
	runningFile  = "running.json"
	settingsFile = "running.sum"
	refusalFile  = "refusal.txt"
	clientsFile  = "clients.json"
	nodeFile     = credentials.SharedPasswordFile
	recallFile   = credentials.RecallFile
	recordFile   = credentials.RecordFile

	public fs.FileMode = 0o644
	secret fs.FileMode = 0o600

	maxFileBytes = 4 << 20
)

// A Node is a broker's configuration together with the security policy in its data directory.
type Node struct {
	Config *config.Broker // with the policy applied
	Report config.Report
	Dir    string  // absolute path of the policy directory, whether or not it exists
	Policy *Policy // nil if the node is neither secured nor about to be
	Member *Member // nil unless "invite" or "join" has set the node up
	// SetAside has the directories into which Join has moved the contents of a refused node.
	SetAside []string
	// OwnTopics describes the topics in them if the node ran alone, and is otherwise empty.
	OwnTopics string

	// Shared has the settings that the node has taken from its cluster.
	Shared map[string]string

	options       config.LoadOptions
	sharesGiven   bool           // Shared does not come from the directory
	open          *config.Broker // without the policy
	home          string         // absolute path of the metadata's directory
	clustered     bool
	ignoresPolicy bool
	ignoresMember bool
	// A policy that is about to be saved, with the files that it comes with.
	adopted *Policy
	granted map[string][]byte

	fsys      vfs.FS
	logDir    string   // absolute path of the first
	store     string   // the file of the metadata
	saved     bool     // Dir exists
	started   *run     // set in the broker's own process
	live      *live    // likewise, from Prepare on
	listeners []string // the client listeners that have the policy's certificate and mechanisms
}

// Load loads a configuration and applies the policy of its data directory. If change is not nil,
// the result shows its effect, which Save makes durable.
func Load(o config.LoadOptions, change *Change) (*Node, error) {
	return (&Node{fsys: vfs.OS, options: o}).load(change)
}

// LoadWithShared is like Load without a change, for other settings of the cluster.
func LoadWithShared(o config.LoadOptions, values map[string]string) (*Node, error) {
	return (&Node{fsys: vfs.OS, options: o, Shared: values, sharesGiven: true}).load(nil)
}

// reload returns the node as Load does now, but with the Member and the adopted policy of n.
func (n *Node) reload() (*Node, error) {
	return (&Node{
		fsys: n.fsys, options: n.options, Member: n.Member, adopted: n.adopted, granted: n.granted,
		live: n.live, Shared: n.Shared, sharesGiven: n.sharesGiven,
	}).load(nil)
}

// reloadOpen is like reload, without any policy.
func (n *Node) reloadOpen() (*Node, error) {
	open, err := (&Node{
		fsys: n.fsys, options: n.options, Member: n.Member, ignoresPolicy: true,
		Shared: n.Shared, sharesGiven: n.sharesGiven,
	}).load(nil)
	if err != nil {
		return nil, err
	}
	return open, open.Config.Supported()
}

func (n *Node) load(change *Change) (*Node, error) {
	o := n.options
	o.Shared = func(base *config.Broker) (_ map[string]string, _ string, err error) {
		if !n.sharesGiven {
			n.Shared, err = shared.ReadSettings(n.fsys, base.MetadataHome())
		}
		return shared.For(base, n.Shared), shared.Origin, err
	}
	o.Membership = func(base *config.Broker) (map[string]string, string, error) {
		if err := n.findMember(base); err != nil || n.Member == nil {
			return nil, "", err
		}
		settings, err := n.Member.Overrides(base)
		yieldRetention(settings, base)
		return settings, filepath.Join(n.home, member.File), err
	}
	o.Override = func(base *config.Broker) (map[string]string, string, error) {
		n.open = base
		err := n.find(base)
		if err == nil {
			err = n.checkCluster(base, change)
		}
		if err == nil && change != nil {
			n.Policy, err = change.apply(n, base)
		} else if n.adopted != nil || n.ignoresPolicy {
			n.Policy = n.adopted
		}
		if err != nil || n.Policy == nil {
			return nil, "", err
		}
		if record := n.record(); record != nil && !record.Open { // This node may have missed that.
			n.Policy.KeepOpen = false
		}
		settings, err := n.overrides(base)
		return settings, n.Dir, err
	}
	var err error
	n.Config, n.Report, err = config.Load(o)
	if err == nil && n.Member != nil {
		state := config.QuorumState{Member: true, Initial: config.NoInitialControllers}
		if n.Member.Founder {
			state.Initial = config.Standalone
		}
		n.Config = n.Config.WithQuorumState(state)
	}
	return n, err
}

// checkCluster sets n.clustered. It rejects a single node's policy on a clustered node, because the
// nodes could not log in to each other.
func (n *Node) checkCluster(base *config.Broker, change *Change) error {
	n.clustered = n.Member != nil || base.Clustered() || base.ControllerOnly() ||
		base.SeeksCluster() && !(n.Used() && n.exists(n.store)) && (!n.saved || n.isOfCluster())
	single := n.saved && !n.isOfCluster() && n.CheckRemoved() == nil && !n.refused() &&
		!n.ignoresPolicy && n.storedImage() == nil
	switch {
	case single && len(base.Voters()) > 1:
		return fmt.Errorf("%s is the security policy of a single node, but "+
			"controller.quorum.voters lists several: list only this node, or remove the policy",
			n.Dir)
	case single && n.clustered:
		return fmt.Errorf("%s is the security policy of a single node, but this one belongs to "+
			"a cluster: remove the policy", n.Dir)
	case change == nil || n.saved || n.clustered, n.Running(): // then its metadata cannot be read
		return nil
	}
	// The caller may have passed only the directory. Startup reports unreadable metadata.
	if im, _ := (Stopped{MetadataDir: filepath.Dir(n.store)}).image(); im != nil &&
		len(im.Brokers()) > 1 {
		return errors.New("this node belongs to a cluster: pass its server.properties")
	}
	return nil
}

// isOfCluster reports whether the policy directory is that of a cluster's node.
func (n *Node) isOfCluster() bool { return n.exists(nodeFile) || n.exists(recordFile) }

// find looks for the policy in every data directory, so that their order does not matter.
func (n *Node) find(base *config.Broker) (err error) {
	dirs := base.LogDirs()
	n.store = filepath.Join(base.MetadataHome(), "raft", "metadata.db")
	n.logDir, err = filepath.Abs(dirs[0])
	if err != nil {
		return err
	}
	if dir := base.String("metadata.log.dir"); dir != "" {
		dirs = slices.Concat([]string{dir}, dirs)
	}
	home := dirs[0]
	for _, dir := range dirs {
		// A broken link counts as a policy. A directory that cannot be searched serves no data.
		info, err := os.Lstat(filepath.Join(dir, logdir.SecureDir))
		n.saved = err == nil && !info.Mode().IsRegular()
		if n.saved {
			home = dir
			break
		}
		if dir == dirs[0] && errors.Is(err, syscall.EIO) {
			return err
		}
	}
	home, err = filepath.Abs(home)
	if err != nil {
		return err
	}
	n.Dir = filepath.Join(home, logdir.SecureDir)
	if !n.saved {
		return nil
	}
	n.Policy = new(Policy)
	if err := n.readJSON(policyFile, n.Policy); err != nil {
		return fmt.Errorf(`the data directory is secured, but %w: restore the file, or move %s `+
			`out of the data directory and run "oncelog secure"`, err, n.Dir)
	}
	return nil
}

// DataDir returns the directory that holds the policy.
func (n *Node) DataDir() string { return filepath.Dir(n.Dir) }

// Is reports whether both nodes have the same data directory, under whatever names. A broker that
// is starting may not have created it yet.
func (n *Node) Is(other *Node) bool {
	if filepath.IsAbs(n.DataDir()) && n.DataDir() == other.DataDir() {
		return true
	}
	a, errA := n.fsys.Stat(n.DataDir())
	b, errB := n.fsys.Stat(other.DataDir())
	return errA == nil && errB == nil && vfs.SameFile(a, b)
}

// Used reports whether the data directory has been formatted.
func (n *Node) Used() bool { return n.exists(filepath.Join(n.logDir, logdir.PropertiesFile)) }

// Running reports whether another process uses the data directory. A node that waits for its
// cluster has opened only its metadata.
func (n *Node) Running() bool {
	return n.locked(filepath.Join(n.logDir, logdir.LockFile)) || n.locked(n.store)
}

func (n *Node) locked(name string) bool {
	if !n.exists(name) {
		return false
	}
	lock, err := n.fsys.Lock(name)
	if err == nil {
		lock.Close()
	}
	return errors.Is(err, vfs.ErrLocked)
}

// Save creates or updates the policy directory.
func (n *Node) Save() error {
	if err := vfs.MakeDir(n.fsys, n.DataDir()); err != nil {
		return err
	}
	lock, err := n.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	if n.saved {
		err = n.writeLock()
	} else {
		err = n.create()
	}
	if err != nil {
		return err
	}
	return n.writeClientFiles()
}

// lock keeps other commands from changing the policy directory.
func (n *Node) lock() (io.Closer, error) {
	return n.fsys.Lock(filepath.Join(n.DataDir(), ".secure.lock"))
}

func (n *Node) create() error {
	staged := *n
	staged.Dir = filepath.Join(n.DataDir(), ".secure.new")
	if err := n.fsys.RemoveAll(staged.Dir); err != nil {
		return err
	}
	if err := n.fsys.MkdirAll(staged.Dir, 0o755); err != nil {
		return err
	}
	if err := staged.writeLock(); err != nil {
		return errors.Join(err, n.fsys.RemoveAll(staged.Dir))
	}
	if err := n.fsys.Rename(staged.Dir, n.Dir); err != nil {
		return err
	}
	n.saved = true
	_ = n.fsys.SyncDir(filepath.Dir(n.DataDir())) // for a new data directory; may be unreadable
	return n.fsys.SyncDir(n.DataDir())
}

func (n *Node) writeLock() error {
	for _, name := range slices.Concat(sharedFiles, []string{keyFile, recordFile, pendingFile}) {
		mode := map[bool]fs.FileMode{true: public, false: secret}[filepath.Ext(name) == ".pem"]
		if data := n.granted[name]; data != nil {
			if err := n.write(name, data, mode); err != nil {
				return err
			}
		}
	}
	if err := n.EnsureCertificate(); err != nil {
		return err
	}
	if n.clustered && !n.exists(recordFile) {
		if err := n.ensureNodePassword(); err != nil {
			return err
		}
	}
	if err := n.ensureRecallSecret(); err != nil {
		return err
	}
	if !n.saved && n.granted == nil {
		password := []byte(rand.Text() + "\n")
		err := errors.Join(n.write(pendingFile, password, secret),
			n.write(passwordFile, password, secret))
		if err != nil {
			return err
		}
	}
	return n.writeJSON(policyFile, n.Policy)
}

// path resolves a name that is absolute or relative to the policy directory.
func (n *Node) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(n.Dir, name)
}

func (n *Node) exists(name string) bool {
	_, err := n.fsys.Stat(n.path(name))
	return !errors.Is(err, fs.ErrNotExist)
}

func (n *Node) read(name string) ([]byte, error) {
	return vfs.ReadFile(n.fsys, n.path(name), maxFileBytes)
}

// readJSON rejects unknown fields, which may be restrictions of a later release.
func (n *Node) readJSON(name string, v any) error {
	data, err := n.read(name)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return fmt.Errorf("%s is unusable (%w)", n.path(name), err)
	}
	return nil
}

func (n *Node) writeJSON(name string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return n.write(name, append(data, '\n'), public)
}

// write replaces a file unless it is up to date.
func (n *Node) write(name string, data []byte, mode fs.FileMode) error {
	if old, err := n.read(name); err == nil && bytes.Equal(old, data) {
		return nil
	}
	return vfs.WriteFileShared(n.fsys, n.path(name), data, mode)
}
