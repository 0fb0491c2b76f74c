package login

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/clock"
	"oncelog/internal/credentials"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security/sasl"
	"oncelog/security/tlsconfig"
)

// Options configure [Secure]. All but Clock and Node are required.
type Options struct {
	Config     *config.Broker // with the dynamic settings
	Image      func() *cluster.Image
	Clock      *clock.Clock // the time of delegation tokens
	Seed       []byte       // see sasl.Credentials
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	Node       *credentials.Store // of a node that "oncelog secure" has set up
}

// Listeners holds the TLS and SASL servers of a broker. It is safe for concurrent use.
type Listeners struct {
	opts  Options
	users *users
	tls   map[string]*tlsconfig.Server // by listener name
	sasl  []*sasl.Server
	http  atomic.Pointer[config.Broker] // the HTTP port's current settings
	old   oldLogins
}

// static returns cfg without its dynamic settings. SASL ignores dynamic settings, because anyone
// could store them while the broker was unsecured.
func static(cfg *config.Broker) *config.Broker { return cfg.WithDynamic(nil, nil) }

// Secure sets the TLS and SASL of the listeners, which must not be served yet.
func Secure(listeners []*network.Listener, o Options) (*Listeners, error) {
	ls := &Listeners{
		opts: o,
		users: &users{
			image: o.Image, tokenSecret: o.Config.String("delegation.token.secret.key"),
			seed: o.Seed, clock: o.Clock, node: o.Node,
		},
		tls: map[string]*tlsconfig.Server{},
	}
	if err := ls.secureHTTP(); err != nil {
		return nil, fmt.Errorf("http.listener: %w", err)
	}
	for _, l := range listeners {
		if err := ls.secure(l); err != nil {
			ls.Close()
			return nil, fmt.Errorf("listener %s: %w", l.Name, err)
		}
	}
	return ls, nil
}

func (ls *Listeners) secure(l *network.Listener) (err error) {
	kind := config.Listener{Protocol: l.Protocol}
	if kind.UsesTLS() {
		l.TLS, err = ls.openTLS(l.Name)
		if err != nil {
			return err
		}
	}
	if ls.opts.Node != nil {
		admitNodes(l, ls.opts.Node)
	}
	if kind.UsesSASL() {
		l.SASL, err = ls.openSASL(l.Name)
	}
	return err
}

func (ls *Listeners) openTLS(listener string) (network.TLS, error) {
	if server := ls.tls[listener]; server != nil {
		return server, nil // a listener shares its name with the HTTP port
	}
	server, err := tlsconfig.NewServer(ls.opts.Config.ForListener(listener), ls.opts.Logger)
	if err != nil {
		return nil, err
	}
	ls.tls[listener] = server
	return server, ls.opts.Registerer.Register(server)
}

func (ls *Listeners) openSASL(listener string) (*network.SASL, error) {
	cfg := static(ls.opts.Config)
	server, err := sasl.NewServer(cfg, listener, ls.users, ls.opts.Logger)
	if err != nil {
		return nil, err
	}
	ls.sasl = append(ls.sasl, server)
	reauthMillis := map[string]int64{}
	for _, m := range server.Mechanisms() {
		reauthMillis[m] = cfg.ForMechanism(listener, m).Int("connections.max.reauth.ms")
		stored := ls.opts.Config.ForMechanism(listener, m)
		for _, key := range []string{"sasl.enabled.mechanisms", "sasl.jaas.config"} {
			if stored.Source(key) < config.StaticBroker {
				ls.opts.Logger.Warn("a dynamic SASL setting is ignored", "key", stored.Key(key))
			}
		}
	}
	return &network.SASL{
		Mechanisms:    server.Mechanisms(),
		MaxFrameBytes: cfg.ForListener(listener).Int("sasl.server.max.receive.size"),
		Start: func(mechanism string, again bool) network.LoginStep {
			exchange := server.Start(mechanism)
			return attempt{ls.users, exchange, mechanism, again, reauthMillis[mechanism]}.step
		},
	}, nil
}

// An attempt is one login.
type attempt struct {
	users        *users
	exchange     sasl.Exchange
	mechanism    string
	again        bool
	reauthMillis int64
}

func (a attempt) step(
	ctx context.Context, message []byte,
) ([]byte, *network.Identity, *network.LoginFailure) {
	reply, done, err := a.exchange.Step(ctx, message)
	if err == nil && !done && a.mechanism == sasl.OAuthBearer {
		_, _, err = a.exchange.Step(ctx, nil) // its only challenge reports a bad token
	}
	id := a.exchange.Identity()
	principal, valid := a.users.identify(id)
	if err == nil && done && valid != nil && !valid() {
		reply = nil
		err = errors.New("the password has been withdrawn")
	}
	if err != nil {
		return reply, nil, &network.LoginFailure{
			Message: sasl.Message(err, a.mechanism, a.again),
			Cause:   fmt.Errorf("%s: %w", a.mechanism, err),
		}
	}
	if !done {
		return reply, nil, nil
	}
	return reply, &network.Identity{
		Principal: principal, DelegationToken: id.Token, Lifetime: a.lifetime(id.Expiry),
		Credential: &password{id.User, id.StoredKey, time.Now(), a.users.untilEnded(valid)},
	}, nil
}

// maxLifetime keeps the end of a session within a time.Duration, here and in clients.
const maxLifetime = 100 * 365 * 24 * time.Hour

// lifetime returns the session's length: the configured one, or less if the credential expires.
func (a attempt) lifetime(expiry time.Time) time.Duration {
	if a.reauthMillis <= 0 && expiry.IsZero() {
		return 0
	}
	millis := maxLifetime.Milliseconds()
	if a.reauthMillis > 0 {
		millis = min(millis, a.reauthMillis)
	}
	if !expiry.IsZero() {
		millis = min(millis, max(time.Until(expiry).Milliseconds(), 1))
	}
	return time.Duration(millis) * time.Millisecond
}

// Update applies dynamic settings to new connections.
func (ls *Listeners) Update(cfg *config.Broker) {
	for name, server := range ls.tls {
		view := cfg.ForListener(name)
		if name == config.HTTPListener {
			ls.http.Store(view)
		}
		if err := server.Update(view); err != nil {
			ls.opts.Logger.Error("new TLS settings are not usable; the previous ones remain",
				"listener", name, "error", err)
		}
	}
}

// Reload makes the listeners read their files, which are known to be complete.
func (ls *Listeners) Reload() {
	for _, server := range ls.tls {
		_ = server.Reload() // The next handshake reads them again, and logs the error.
	}
}

// EndSessions withdraws the present logins of clients, once the listeners have a certificate from
// another authority. A client that does not trust it then fails at once, while that can be undone.
func (ls *Listeners) EndSessions() {
	ls.Reload()
	ls.users.round.Add(1)
}

// Certificates returns those that the listeners present or trust, each once.
func (ls *Listeners) Certificates() (all []report.Certificate) {
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(ls.tls)) {
		for _, c := range ls.tls[name].Certificates() {
			if !seen[string(c.Raw)] {
				all = append(all, DescribeCertificate(c, name))
			}
			seen[string(c.Raw)] = true
		}
	}
	return all
}

// DescribeCertificate returns the report on a certificate. listener may be "".
func DescribeCertificate(c *x509.Certificate, listener string) report.Certificate {
	return report.Certificate{
		Subject: c.Subject.String(), Issuer: c.Issuer.String(), Listener: listener,
		Authority: c.IsCA, NotBefore: c.NotBefore, NotAfter: c.NotAfter,
	}
}

// Close ends the background work of the mechanisms.
func (ls *Listeners) Close() {
	for _, server := range ls.sasl {
		server.Close()
	}
}
