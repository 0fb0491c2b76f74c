package server

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/credentials"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security/login"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// The operations that a node sends to the active controller.
var (
	changeSecurity = control.Command("security")
	certify        = control.Command("certify")
)

const nodePrincipal = "User:" + cluster.NodeUser

// Credentials are those of a node that "oncelog secure" has set up.
type Credentials struct {
	Store *credentials.Store
	// Seed and Settled are those of credentials.KeeperOptions. Both may be nil.
	Seed    *cluster.Security
	Settled func(*cluster.Image) error
}

// A custodian connects a node's credentials to its listeners and its cluster.
type custodian struct {
	*env
	frontend *frontend
	control  control.Client
	store    *credentials.Store // may be nil
}

func (c *custodian) operations() []control.Row {
	return []control.Row{
		control.Handle(control.Report(report.KindSecurity), control.Describe, control.OnBroker,
			c.report, nil),
		control.Handle(changeSecurity, control.Nodes, control.OnController, c.change,
			auditChange),
		control.Handle(certify, control.Nodes, control.OnController, c.certify, nil),
	}
}

// background returns a step that runs f from the end of start until the node stops.
func (e *env) background(
	name string, start func(context.Context) error, f func(context.Context),
) step {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(e.ctx)
	return step{
		name,
		func(starting context.Context) error {
			err := start(starting)
			if err == nil {
				running.Go(func() { f(ctx) })
			}
			return err
		},
		always(func() {
			cancel()
			running.Wait()
		}),
	}
}

// followStep precedes the first connection, so that each is checked against the newest policy.
func (c *custodian) followStep() step {
	if c.store == nil {
		return step{name: "security policy", start: always(c.registerMetrics)}
	}
	return c.background("security policy", always(c.openKeeper),
		func(ctx context.Context) { c.store.Keeper().Follow(ctx) })
}

// keepStep precedes the first client. The node's image must be current.
func (c *custodian) keepStep() step {
	if c.store == nil {
		return step{name: "credentials", start: c.checkUnsecured}
	}
	await := func(ctx context.Context) error {
		return c.store.Keeper().Await(ctx, func(err error) {
			c.node.Log.Log(ctx, c.node.Warnings.Level("credentials"),
				"not ready, because this node's credentials are not", "error", err)
		})
	}
	return c.background("credentials", await,
		func(ctx context.Context) { c.store.Keeper().Run(ctx) })
}

func (c *custodian) checkUnsecured(context.Context) error {
	if c.node.Image().Security().Version > 0 {
		return credentials.ErrNoDirectory
	}
	return nil
}

func (c *custodian) openKeeper() {
	n := c.node
	metadata := n.Metadata.Load()
	o := credentials.KeeperOptions{
		Log: n.Log, Image: n.Image, Changed: metadata.Changed, BucketKey: c.bucketKey,
		Seed: c.opts.Credentials.Seed, Settled: c.opts.Credentials.Settled,
		Withdrawn: c.frontend.network.CloseWithdrawn, Renewed: c.frontend.logins.Reload,
		Switched: func() {
			c.frontend.logins.EndSessions()
			c.frontend.network.CloseWithdrawn()
		},
		Members: func() (members []credentials.Member) {
			for _, m := range metadata.Quorum().Nodes {
				members = append(members,
					credentials.Member{ID: m.ID, Voter: m.Voter, CanVote: m.Address != ""})
			}
			return members
		},
		Change: func(ctx context.Context, change cluster.SecurityChange) error {
			_, err := control.ToController[control.None](ctx, c.control, changeSecurity, change)
			return controllerError(ctx, err)
		},
		Certify: func(ctx context.Context, request []byte) ([]byte, error) {
			chain, err := control.ToController[[]byte](ctx, c.control, certify, request)
			return chain, controllerError(ctx, err)
		},
	}
	if o.Settled == nil {
		o.Settled = func(*cluster.Image) error { return nil }
	}
	c.store.NewKeeper(o)
	c.registerMetrics()
}

func (c *custodian) registerMetrics() {
	c.opts.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "oncelog_tls_authority_expiry_timestamp_seconds",
		Help: "When the generated authority that signs expires, or 0 if there is none.",
	}, c.authorityExpiry))
}

func (c *custodian) authorityExpiry() float64 {
	if c.store == nil {
		return 0
	}
	if policy, err := c.store.Policy(); err == nil && len(policy.Authorities) > 0 {
		if cert := credentials.CertificateOf(&policy.Authorities[policy.Issuer]); cert != nil {
			return float64(cert.NotAfter.Unix())
		}
	}
	return 0
}

// bucketKey keeps the recipient that the policy has while the key file cannot be read.
func (c *custodian) bucketKey() []byte {
	keys, err := bucket.ReadKeys(c.node.Config())
	if err != nil {
		return c.node.Image().Security().BucketKey
	}
	return credentials.RecoveryRecipient(keys)
}

// isKeyless reports whether the node knows no keys of other nodes.
func (e *env) isKeyless() bool {
	store := e.opts.Credentials.Store
	return store == nil || store.Record() == nil
}

// forBackup returns the image as a backup has it.
func (c *custodian) forBackup(im *cluster.Image) *cluster.Image {
	if c.store == nil {
		return im
	}
	return im.WithSecurity(c.store.ForBackup(c.bucketKey()))
}

// checkNode admits this node itself, and a node that has logged in. CLUSTER_ACTION is not enough,
// because a mirror's login may have that.
func (c *custodian) checkNode(r *network.Request) error {
	if c.store == nil || r != nil && r.Session.Forwarder != nodePrincipal {
		return handler.WithMessage(kerr.ClusterAuthorizationFailed,
			"Only a node of a secured cluster may do that.")
	}
	return nil
}

func (c *custodian) change(
	ctx context.Context, r *network.Request, change cluster.SecurityChange,
) (control.None, error) {
	if err := c.checkNode(r); err != nil {
		return control.None{}, err
	}
	return control.None{}, c.node.Metadata.Load().ChangeSecurity(ctx, change)
}

func auditChange(change cluster.SecurityChange) control.Audit {
	next := &change.Next
	var authorities []string
	for i := range next.Authorities {
		if cert := credentials.CertificateOf(&next.Authorities[i]); cert != nil {
			authorities = append(authorities, cert.Subject.CommonName)
		}
	}
	recoveryKey := ""
	if next.RecoveryKey != nil {
		recoveryKey = fmt.Sprintf("%.8x", sha256.Sum256(next.RecoveryKey))
	}
	return control.Audit{Details: []any{
		"base", change.Base, "generation", next.Generation, "authorities", authorities,
		"issuer", next.Issuer, "recoveryKey", recoveryKey, "revoke", change.Revoke,
	}}
}

func (c *custodian) certify(_ context.Context, r *network.Request, request []byte) ([]byte, error) {
	if err := c.checkNode(r); err != nil {
		return nil, err
	}
	chain, err := c.store.Certify(request)
	if errors.Is(err, credentials.ErrNoIssuer) {
		err = fmt.Errorf(`the controller lacks the authority's key: put ca.key back on a node, ` +
			`or run "oncelog secure rotate authority"`)
	}
	if err != nil {
		return nil, handler.WithMessage(kerr.InvalidRequest, "%v", err)
	}
	return chain, nil
}

// report serves report.KindSecurity.
func (c *custodian) report(context.Context, *network.Request, string) (report.Security, error) {
	logins := c.frontend.logins
	r := report.Security{
		Node: c.node.NodeID, Time: time.Now(), Overlaps: []report.Overlap{},
		Certificates: append([]report.Certificate{}, logins.Certificates()...),
		OldLogins:    logins.OldLogins(c.frontend.network.Credentials()),
	}
	for _, o := range c.node.Image().Overlaps() {
		r.Overlaps = append(r.Overlaps, report.Overlap{User: o.User, Until: o.Until})
	}
	if c.store == nil {
		return r, nil
	}
	policy, err := c.store.Describe(c.bucketKey())
	r.Policy = &policy.SecurityPolicy
	for _, authority := range policy.Certificates {
		described := login.DescribeCertificate(authority, "")
		if !slices.ContainsFunc(r.Certificates,
			func(c report.Certificate) bool { return c.Subject == described.Subject }) {
			r.Certificates = append(r.Certificates, described)
		}
	}
	return r, err
}
