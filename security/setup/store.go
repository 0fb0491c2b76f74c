package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/admin"
	"oncelog/security"
	"oncelog/survey"
)

// A Store holds the users and ACLs of a broker.
type Store interface {
	Users(context.Context) ([]string, error)
	SetPassword(ctx context.Context, user, password string) error
	DeleteUser(ctx context.Context, user string) error
	ACLs(context.Context) ([]security.ACL, error)
	CreateACLs(context.Context, []security.ACL) error
	DeleteACLs(context.Context, []security.ACL) error
	Close()
}

// ErrControllerOnly is the error for a command that needs the node's broker.
var ErrControllerOnly = errors.New("this node is only a controller, and serves no clients: " +
	"name a broker with --bootstrap-server")

// Connect logs in at the running broker as its admin, or else returns stopped.
func (n *Node) Connect(ctx context.Context, stopped Store) (Store, error) {
	if n.Policy == nil {
		return nil, n.NotLocked()
	}
	if err := n.CheckRemoved(); err != nil {
		return nil, err
	}
	if n.Config.ControllerOnly() {
		return nil, ErrControllerOnly
	}
	password, err := n.password(passwordFile)
	if !n.Running() && n.clustered {
		return nil, errors.New("this node is not running, and only a running one of a cluster " +
			"can answer")
	}
	if !n.Running() && !errors.Is(err, errNotOwner) {
		return stopped, nil
	}
	r := n.run()
	if r == nil {
		return nil, cmp.Or(err,
			errors.New(`the running broker is not secured yet: run "oncelog secure apply"`))
	}
	if r.Local == "" {
		return nil, errors.New("this node has joined, but is not ready yet: see its log")
	}
	user, own := n.commandLogin()
	if user != "" && (err != nil || n.prefersCommandLogin(user)) {
		return n.logIn(ctx, r, mechanism, user, own, nil)
	}
	s, err := n.logIn(ctx, r, mechanism, Admin, password, err)
	if err == nil {
		return s, nil
	}
	// Another node may have changed the password.
	fallbackErr := err
	if user != "" {
		s, fallbackErr = n.logIn(ctx, r, mechanism, user, own, nil)
	} else if n.clustered {
		shared, readErr := n.password(nodeFile)
		s, fallbackErr = n.logIn(ctx, r, "PLAIN", NodeUser, shared, readErr)
	}
	if fallbackErr == nil {
		return s, nil
	}
	return nil, err
}

// overlapping is a Store whose passwords stay valid for a while after they are replaced.
type overlapping struct {
	Store
	overlap time.Duration
}

// WithOverlap returns a store whose SetPassword keeps the old password valid for some time.
func WithOverlap(s Store, overlap time.Duration) Store {
	if overlap == 0 {
		return s
	}
	return overlapping{s, overlap}
}

func (o overlapping) SetPassword(ctx context.Context, user, password string) error {
	running, ok := o.Store.(admin.Admin)
	if !ok {
		return errors.New("the broker is not running: start it to keep the old password valid")
	}
	return survey.ChangePassword(ctx, running.Cluster(), user, password, o.overlap)
}

// logIn connects to the running broker, unless there is an earlier error.
func (n *Node) logIn(
	ctx context.Context, r *run, mechanism, user, password string, err error,
) (Store, error) {
	running := *n
	running.Policy = &r.Policy // a later one may name another certificate
	id, idErr := running.identity()
	roots, trustErr := running.trust()
	if err := cmp.Or(err, idErr, trustErr); err != nil {
		return nil, err
	}
	// The certificate need not name the local address, so it is pinned instead.
	client, err := admin.New(map[string]string{
		"bootstrap.servers": r.Local, "security.protocol": saslSSL,
		"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password,
		"ssl.ca.pem": string(id.CertPEM()) + string(roots),

		"ssl.endpoint.identification.algorithm": "none",
	})
	if err != nil {
		return nil, err
	}
	_, err = client.Users(ctx)
	if err == nil {
		return client, nil
	}
	client.Close()
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		err = fmt.Errorf("the broker refuses %s: %s", n.path(passwordFile), recoveryAdvice)
	}
	return nil, err
}

// Stopped is the Store of a broker that is not running. It cannot remove anything.
type Stopped struct {
	MetadataDir string
	Provision   func(context.Context, cluster.Access) error
}

var errStopped = errors.New("the broker is not running: start it to remove users or rights")

// image returns nil for a new directory.
func (s Stopped) image() (*cluster.Image, error) {
	if found, err := cluster.HasMetadata(s.MetadataDir); !found {
		return nil, err
	}
	return cluster.ReadImage(s.MetadataDir)
}

// Users includes the admin, whom the first start creates.
func (s Stopped) Users(context.Context) ([]string, error) {
	names := []string{Admin}
	im, err := s.image()
	if im != nil {
		for u := range im.ScramUsers() {
			names = append(names, u.Name)
		}
	}
	return sortedSet(names), err
}

// ACLs implements Store.
func (s Stopped) ACLs(context.Context) ([]security.ACL, error) {
	im, err := s.image()
	if im == nil {
		return nil, err
	}
	return slices.Collect(im.ACLs().All()), nil
}

// SetPassword implements Store.
func (s Stopped) SetPassword(ctx context.Context, user, password string) error {
	u, err := cluster.NewScramUser(user, password)
	if err != nil {
		return err
	}
	return s.Provision(ctx, cluster.Access{Users: []*cluster.ScramUser{u}})
}

// CreateACLs implements Store.
func (s Stopped) CreateACLs(ctx context.Context, acls []security.ACL) error {
	return s.Provision(ctx, cluster.Access{ACLs: acls})
}

// DeleteUser always fails.
func (Stopped) DeleteUser(context.Context, string) error { return errStopped }

// DeleteACLs always fails.
func (Stopped) DeleteACLs(context.Context, []security.ACL) error { return errStopped }

// Close does nothing.
func (Stopped) Close() {}
