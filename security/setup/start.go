package setup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/credentials"
	"oncelog/internal/member"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
)

// A run describes the last start, for commands that may not have the broker's settings.
type run struct {
	Started    time.Time `json:"started"`
	Local      string    `json:"local"`  // where this machine reaches the first secured listener
	Public     []string  `json:"public"` // where clients reach the secured listeners
	SuperUsers []string  `json:"superUsers"`
	Policy     Policy    `json:"policy"`
}

// Prepare readies a secured node for its start: it applies a pending admin password, and renews the
// certificate if the machine's names or addresses have changed.
func (n *Node) Prepare(ctx context.Context, stopped Stopped, log *slog.Logger) error {
	if n.Running() {
		// If the other process ended now, the server would start without the steps below.
		return fmt.Errorf("log directory %s is in use: %w", n.logDir, vfs.ErrLocked)
	}
	if err := n.mendCredentials(log); err != nil {
		return err
	}
	store, err := credentials.Open(n.credentialOptions())
	if err != nil {
		return err
	}
	n.live = &live{store: store}
	if err := n.EnsureCertificate(); err != nil {
		log.Warn("the certificate needs attention", "error", err)
	}
	if err := n.ensureRecallSecret(); err != nil {
		log.Warn("cannot store the secret by which a cluster would recognize this node's backups",
			"error", err)
	}
	if n.clustered {
		return n.prepareMember()
	}
	if n.closes() {
		if err := n.revokeLogins(ctx, stopped, log); err != nil {
			return err
		}
	}
	if !n.exists(pendingFile) {
		return nil
	}
	return n.applyPassword(ctx, stopped)
}

// prepareMember readies a node that may still log in with the shared password.
func (n *Node) prepareMember() error {
	if n.record() != nil {
		return nil
	}
	if _, err := n.password(nodeFile); err != nil {
		return err
	}
	if n.Policy.Stage == "" && !n.exists(n.store) && !n.exists(runningFile) {
		// The node has never been open, so its start revokes nothing.
		if err := n.writeJSON(runningFile, run{}); err != nil {
			return err
		}
	}
	return n.live.store.EnsureKey()
}

// closes reports whether this start is the first with a policy, or the first that ends KeepOpen.
func (n *Node) closes() bool { return n.WasOpen() && (!n.Policy.open() || !n.exists(runningFile)) }

// Provision returns the rest of Prepare for a clustered node, whose metadata only the controller
// can change, or nil if there is nothing to do.
func (n *Node) Provision(log *slog.Logger) (*report.Command, error) {
	if !n.clustered || n.record() != nil || !n.closes() && !n.exists(pendingFile) {
		return nil, nil
	}
	cmd := &report.Command{Op: report.OpProvision}
	if n.closes() {
		cmd.Revoke = NodeUser
	}
	if !n.exists(pendingFile) && !n.exists(passwordFile) { // Another node has the password.
		return cmd, nil
	}
	admin, err := n.admin(log)
	if err != nil {
		return nil, err
	}
	cmd.Access = cluster.Access{Users: []*cluster.ScramUser{admin}}.Encode()
	return cmd, nil
}

// admin returns the admin with the newest password that the node has.
func (n *Node) admin(log *slog.Logger) (*cluster.ScramUser, error) {
	file := passwordFile
	if n.exists(pendingFile) {
		file = pendingFile
	}
	password, err := n.password(file)
	if err != nil {
		log.Warn("admin gets an unknown password", "error", err)
		password = rand.Text()
	}
	return cluster.NewScramUser(Admin, password)
}

// WasOpen reports whether the last start, if any, admitted everyone.
func (n *Node) WasOpen() bool {
	var r run
	if err := n.readJSON(runningFile, &r); err != nil {
		// One node's damaged file must not reset the logins of a cluster.
		return !n.clustered || errors.Is(err, fs.ErrNotExist)
	}
	return r.Policy.open()
}

// revokeLogins removes the tokens and dynamic settings that anyone could have stored on an open
// broker, and resets the admin's password. The operator has to review the other users.
func (n *Node) revokeLogins(ctx context.Context, stopped Stopped, log *slog.Logger) error {
	admin, err := n.admin(log)
	if err != nil {
		return err
	}
	err = stopped.Provision(ctx, cluster.Access{Distrust: true, Users: []*cluster.ScramUser{admin}})
	if err != nil {
		return err
	}
	users, err := stopped.Users(ctx)
	if len(users) > 1 {
		log.Warn("these users predate the first secured start; review them with "+
			`"oncelog user list"`,
			"count", len(users), "users", fmt.Sprintf("%.1000s", strings.Join(users, ",")))
	}
	return err
}

// Started records the addresses of a secured node that has started.
func (n *Node) Started(addrs map[string]net.Addr) error {
	if n.live != nil {
		n.live.mu.Lock()
		defer n.live.mu.Unlock()
	}
	r := run{Started: time.Now(), SuperUsers: n.Config.SuperUsers(), Policy: *n.Policy}
	if err := n.settlePending(); err != nil {
		return err
	}
	if n.clustered && n.Policy.open() {
		if err := n.write(closingFile, nil, public); err != nil {
			return err
		}
	}
	for _, name := range n.listeners {
		var local config.Listener
		local.Host, local.Port = network.SplitAddr(addrs[name])
		if member.IsWildcard(local.Host) {
			local.Host = "127.0.0.1"
		}
		l := n.publicAddress(name)
		l.Port = cmp.Or(l.Port, local.Port)
		r.Local = cmp.Or(r.Local, local.Address())
		r.Public = append(r.Public, l.Address())
	}
	err := errors.Join(n.write(settingsFile, n.settingsSum(), secret), n.writeJSON(runningFile, r))
	if err != nil {
		return err
	}
	n.started = &r
	return n.writeClientFiles()
}

// settlePending ends the pending password of a member that has started.
func (n *Node) settlePending() error {
	switch {
	case !n.clustered || !n.exists(pendingFile):
		return nil
	case n.record() == nil: // Provision has set it.
		return n.adoptPassword()
	}
	return n.fsys.Remove(n.path(pendingFile)) // Settled would have adopted one that is in force.
}

// settingsSum returns a digest of the node's settings. It leaves out the shared password, which may
// be retired while the node runs.
func (n *Node) settingsSum() []byte {
	sum := sha256.New()
	values := n.Config.Static()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !strings.Contains(values[name], NodeUser+`"`) {
			fmt.Fprintf(sum, "%q=%q", name, values[name])
		}
	}
	return fmt.Appendf(nil, "%x\n", sum.Sum(nil))
}

// NeedsRestart reports whether a running single node lacks any of its policy or its settings.
func (n *Node) NeedsRestart() bool {
	sum, _ := n.read(settingsFile) // An earlier release has none.
	return !n.inForce(n.run()) || n.exists(pendingFile) || !bytes.Equal(sum, n.settingsSum())
}

// run returns the record of the current start, or nil unless the broker is running and secured.
func (n *Node) run() *run {
	var r run
	if n.started == nil && n.Running() && n.readJSON(runningFile, &r) == nil {
		return &r
	}
	return n.started
}

// inForce reports whether r, which may be nil, has the node's policy.
func (n *Node) inForce(r *run) bool {
	return r != nil && len(r.Public) > 0 && reflect.DeepEqual(r.Policy, *n.Policy)
}

func (n *Node) publicAddress(listener string) config.Listener {
	l := cmp.Or(member.Advertised(n.Config, listener), member.Named(n.Config.Listeners(), listener))
	if member.IsWildcard(l.Host) {
		l.Host, _ = os.Hostname()
	}
	return l
}

// addresses returns where clients reach the secured listeners.
func (n *Node) addresses() (all []string) {
	if r := n.run(); n.inForce(r) {
		return r.Public
	}
	for _, name := range n.listeners {
		all = append(all, n.publicAddress(name).Address())
	}
	return all
}

// Authorizer returns the settings that apply in addition to the ACLs, such as super.users.
func (n *Node) Authorizer() *security.Authorizer {
	if r := n.run(); r != nil {
		return &security.Authorizer{SuperUsers: r.SuperUsers}
	}
	return &security.Authorizer{
		SuperUsers:   n.Config.SuperUsers(),
		AllowIfNoACL: n.Config.Bool("allow.everyone.if.no.acl.found"),
	}
}

const recoveryAdvice = `run "oncelog user passwd admin" and "oncelog secure apply"`

var errNotOwner = errors.New("run this as root or as the broker's user")

func explainOwner(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%v: %w", err, errNotOwner)
	}
	return err
}

func (n *Node) password(file string) (string, error) {
	text, err := config.ReadText(n.path(file)) // an operator may have restored it by hand
	text = strings.TrimSpace(text)
	switch {
	case err == nil && text == "":
		err = fmt.Errorf("%s is empty: %s", n.path(file), recoveryAdvice)
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: %s", err, recoveryAdvice)
	}
	return text, explainOwner(err)
}

// applyPassword sets the admin's password to the pending one.
func (n *Node) applyPassword(ctx context.Context, s Store) error {
	password, err := n.password(pendingFile)
	if err != nil {
		return err
	}
	if err := s.SetPassword(ctx, Admin, password); err != nil {
		return err
	}
	return n.adoptPassword()
}

// adoptPassword follows once the pending password is in force. The node and a command may race.
func (n *Node) adoptPassword() error {
	if err := credentials.New(n.credentialOptions()).DropSingleKey(); err != nil {
		return err
	}
	err := n.fsys.Rename(n.path(pendingFile), n.path(passwordFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return n.fsys.SyncDir(n.Dir)
}

// ErrPending means that a new admin password is saved, but not in force yet.
var ErrPending = errors.New(`the new password takes effect with "secure apply" or the next start`)

// SetAdminPassword changes the admin's password. It works without the old one.
func (n *Node) SetAdminPassword(ctx context.Context, stopped Store, password string) error {
	return n.SetAdminPasswordAfter(ctx, stopped, password, 0)
}

// SetAdminPasswordAfter is like SetAdminPassword. The old password stays valid for overlap.
func (n *Node) SetAdminPasswordAfter(
	ctx context.Context, stopped Store, password string, overlap time.Duration,
) error {
	if n.clustered && n.record() == nil && n.exists(pendingFile) {
		return errors.New(`the cluster is not secured yet: start it, or run "oncelog secure apply"`)
	}
	lock, err := n.lock()
	if err != nil {
		return fmt.Errorf("another command is changing this node's credentials: %w", err)
	}
	defer lock.Close()
	if err := n.write(pendingFile, []byte(password+"\n"), secret); err != nil {
		return err
	}
	s, err := n.Connect(ctx, stopped)
	if err == nil {
		defer s.Close()
		err = n.applyPassword(ctx, WithOverlap(s, overlap))
	}
	// A later start would neither tell the other nodes nor keep the old password.
	if err != nil && (n.clustered || overlap > 0) {
		return errors.Join(err, n.fsys.Remove(n.path(pendingFile)))
	}
	if err != nil {
		return ErrPending
	}
	if err := n.writeClientFiles(); err != nil || !n.clustered {
		return err
	}
	return n.sharePassword(ctx, password)
}
