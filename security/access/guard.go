package access

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/loglimit"
	"oncelog/network"
	"oncelog/protocol"
	"oncelog/security"
)

// Options configure a Guard. All are required.
type Options struct {
	Config      *config.Broker
	Image       func() *cluster.Image // returns the current metadata
	DecisionLog *slog.Logger
	AuditLog    *slog.Logger
	Registerer  prometheus.Registerer
}

// A Guard authorizes and audits requests before they reach the handlers. It is safe for concurrent
// use.
type Guard struct {
	authorizer *security.Authorizer // nil allows everything
	image      func() *cluster.Image
	autoCreate bool
	twoPhase   bool // a transaction without a timeout is possible, but only by permission
	auditLevel slog.Level

	peerListener string // the inter-broker listener

	decisions, audit limitedLog
	commits          limitedLog // the audit log, with the limits for offset commits
	denials          *prometheus.CounterVec
}

// New returns a Guard. Without an authorizer in the configuration, it only audits.
func New(o Options) *Guard {
	g := &Guard{
		image:      o.Image,
		autoCreate: o.Config.Bool("auto.create.topics.enable"),
		auditLevel: slog.LevelDebug,
		decisions:  newLimitedLog(o.DecisionLog),
		audit:      newLimitedLog(o.AuditLog),
		commits: limitedLog{o.AuditLog, &loglimit.Limiter{
			Window: time.Hour, Lines: 10000, LinesPerClient: 1000,
		}},
		denials: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "oncelog", Name: "authorization_denials_total",
			Help: "Operations on resources that the authorizer denied.",
		}, []string{"api"}),
	}
	g.peerListener = o.Config.InterBrokerListener()
	g.twoPhase = o.Config.Bool("transaction.two.phase.commit.enable") &&
		o.Config.Int("transaction.max.timeout.ms") < protocol.NoTransactionTimeout
	o.Registerer.MustRegister(g.denials)
	if o.Config.AuthorizerEnabled() {
		g.authorizer = &security.Authorizer{
			SuperUsers:   o.Config.SuperUsers(),
			AllowIfNoACL: o.Config.Bool("allow.everyone.if.no.acl.found"),
		}
	}
	secured := func(l config.Listener) bool { return l.UsesTLS() || l.UsesSASL() }
	listeners := slices.Concat(o.Config.Listeners(), o.Config.ControllerListeners())
	if g.authorizer != nil || slices.ContainsFunc(listeners, secured) {
		g.auditLevel = slog.LevelInfo
	}
	return g
}

// Guards reports whether the requests of an API must go through [Guard.Handle]. The result does not
// change.
func (g *Guard) Guards(key int16) bool { return g.authorizer != nil || rowOf(key).audit != nil }

// A Handler serves a request that has been authorized.
type Handler = func(*network.Request) network.Pending

// Handle passes the allowed part of r to next. It may modify r.Body.
func (g *Guard) Handle(r *network.Request, next Handler) network.Pending {
	a := rowOf(r.Header.Key).audit
	if a != nil && !isMemberCommit(r.Body) && g.audit.enabled(g.auditLevel) && !g.isPeerMarker(r) {
		return g.handleAudited(r, next, a)
	}
	return g.authorize(r, next)
}

// isPeerMarker reports whether r holds the markers of another node's transaction coordinator.
func (g *Guard) isPeerMarker(r *network.Request) bool {
	req, ok := r.Body.(*kmsg.WriteTxnMarkersRequest)
	if !ok || r.Session.Listener.Name != g.peerListener {
		return false
	}
	stamp, ok := protocol.MarkerStampOf(req)
	return ok && len(g.image().Brokers()) > 1 && g.image().Broker(stamp.Node) != nil &&
		g.Allows(r, opClusterAction, Cluster)
}

func (g *Guard) authorize(r *network.Request, next Handler) network.Pending {
	if g.trusts(r) {
		return next(r)
	}
	if rule := rowOf(r.Header.Key).rule; rule != nil {
		return rule(g.check(r, next))
	}
	api := kmsg.NameForKey(r.Header.Key)
	g.denials.WithLabelValues(api).Inc()
	g.decisions.limited(slog.LevelError, clientOf(r), api, "API has no authorization rule")
	return network.Disconnect()
}

func (g *Guard) trusts(r *network.Request) bool {
	return g.authorizer == nil || r.Session.InProcess()
}

func (g *Guard) check(r *network.Request, next Handler) check {
	return check{g, r, g.image(), next}
}

// Authorized reports whether r's client may perform an operation that it requested. A denial is
// counted and logged.
func (g *Guard) Authorized(r *network.Request, op kmsg.ACLOperation, res security.Resource) bool {
	return g.trusts(r) || g.check(r, nil).require(op, res) == nil
}

// Allows is like [Guard.Authorized], but neither counts nor logs a denial. It is for filtering
// lists.
func (g *Guard) Allows(r *network.Request, op kmsg.ACLOperation, res security.Resource) bool {
	return g.trusts(r) || g.check(r, nil).allows(op, res)
}

// AdmitVoter returns an error unless a client may take part in the metadata quorum. ACLs cannot
// decide that, because they are read from the quorum.
func (g *Guard) AdmitVoter(s *network.Session) error {
	if g.authorizer == nil || slices.Contains(g.authorizer.SuperUsers, s.Principal) {
		return nil
	}
	return fmt.Errorf("%.200s may not talk to a voter: add it to super.users on all nodes",
		s.Principal)
}

// Hides reports whether a topic is invisible to r's client.
func (g *Guard) Hides(r *network.Request, name string) bool {
	return !g.Allows(r, opDescribe, topic(name))
}

// AdmitAutoCreation reports whether r may create a missing topic, and audits the attempt if so.
func (g *Guard) AdmitAutoCreation(r *network.Request, name string) bool {
	if g.Hides(r, name) || !g.Allows(r, opCreate, Cluster) && !g.Allows(r, opCreate, topic(name)) {
		return false
	}
	g.AuditAutoCreation(r, name)
	return true
}

// MayCreate reports whether r's client may create a topic. A denial is counted and logged.
func (g *Guard) MayCreate(r *network.Request, name string) bool {
	return g.trusts(r) || g.check(r, nil).requireCreate(name) == nil
}

// AuditAutoCreation records that the broker starts to create a topic for r's client.
func (g *Guard) AuditAutoCreation(r *network.Request, name string) {
	g.audit.limited(g.auditLevel, clientOf(r), name, auditMessage,
		"topic", name, "outcome", "AUTO_CREATING")
}
