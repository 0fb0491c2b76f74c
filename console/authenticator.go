package console

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/internal/loglimit"
)

const (
	// loginTimeout limits how long a password waits for its check.
	loginTimeout = 10 * time.Second
	// maxLoginsPerSource bounds the logins of one source that are being checked or delayed.
	maxLoginsPerSource = 16
)

// An authenticator admits a request if its host name, login and permission are acceptable.
type authenticator struct {
	pending      func() error
	authenticate func(ctx context.Context, user, password string) (bool, error)
	authorize    func(user string, state *tls.ConnectionState, source netip.Addr) bool
	pagesOnly    bool
	links        *loginLinks // nil unless they are on
	loopback     bool        // the port listens only there; set before it is served
	names        []string    // see ownNames
	delay        time.Duration
	log          *slog.Logger
	logLimiter   loglimit.Limiter
	failures     prometheus.Counter

	mu     sync.Mutex
	logins map[string]int // in progress, by source
}

func newAuthenticator(
	o Options, pending func() error, registry prometheus.Registerer, log *slog.Logger,
) *authenticator {
	a := &authenticator{
		authenticate: o.Authenticate, authorize: o.Authorize, delay: o.FailureDelay, log: log,
		pagesOnly: o.PagesOnly, names: ownNames(o.Address), links: newLoginLinks(o, log),
		pending: pending, logins: map[string]int{},
		logLimiter: loglimit.Limiter{Window: time.Minute},
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "oncelog_http_failed_logins_total",
			Help: "HTTP requests refused for a wrong password, a missing client certificate or " +
				"permission, or too many logins.",
		}),
	}
	if o.PagesOnly && o.As == nil {
		a.authenticate = nil // the pages are off
	}
	if a.authenticate != nil || o.TLS != nil {
		registry.MustRegister(a.failures)
	}
	return a
}

func (a *authenticator) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength != 0 {
			// Waiting for a body that the handler has not read would only hold the connection.
			w.Header().Set("Connection", "close")
			defer http.NewResponseController(w).SetReadDeadline(time.Now())
		}
		status, reason := a.decide(r)
		switch status {
		case http.StatusOK:
			next.ServeHTTP(w, r)
			return
		case http.StatusUnauthorized:
			w.Header().Set("WWW-Authenticate", `Basic realm="Oncelog", charset="UTF-8"`)
		case http.StatusTooManyRequests, http.StatusServiceUnavailable:
			w.Header().Set("Retry-After", "1")
		}
		http.Error(w, reason, status)
	})
}

func (a *authenticator) decide(r *http.Request) (status int, reason string) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	source := loglimit.Source(host)
	user, password, given := r.BasicAuth()
	switch pending := a.pending(); {
	case isProbe(r):
		return http.StatusOK, ""
	case a.isForeign(r):
		return http.StatusForbidden, fmt.Sprintf("this port serves only its own machine: "+
			"address it as localhost or 127.0.0.1 instead of %.100q, or set http.listener to an "+
			"address on the network", hostName(r.Host))
	case pending != nil: // the users and ACLs may be outdated
		return http.StatusServiceUnavailable, "not ready: " + pending.Error()
	case a.skips(r):
		return http.StatusOK, ""
	case lacksCertificate(r):
		status = http.StatusForbidden
		reason = "a client certificate is required"
	case a.authenticate == nil:
		status = http.StatusOK
		user = ""
	case !given: // no failure: a browser's first request looks like this
		return http.StatusUnauthorized, "a user name and password are required"
	default:
		status, reason = a.login(r.Context(), source, user, password)
	}
	if status == http.StatusOK && a.authorize != nil && !a.authorize(user, r.TLS, sourceOf(r)) {
		status = http.StatusForbidden
		reason = "the permission DESCRIBE on the cluster is required"
	}
	if status != http.StatusOK {
		a.failures.Inc()
		a.log.Log(r.Context(), a.logLimiter.Level(source, nil), "HTTP login failed",
			"source", host, "reason", reason)
	}
	return status, reason
}

func (a *authenticator) login(ctx context.Context, source, user, password string) (int, string) {
	defer a.addLogins(source, -1)
	if a.addLogins(source, 1) > maxLoginsPerSource {
		return http.StatusTooManyRequests, "too many logins from this address"
	}
	// A peer that disconnects still counts, or it could guess passwords without the delay.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loginTimeout)
	defer cancel()
	switch ok, err := a.authenticate(ctx, user, password); {
	case err != nil:
		return http.StatusServiceUnavailable, "the password cannot be checked now"
	case ok:
		return http.StatusOK, ""
	}
	select {
	case <-time.After(a.delay):
	case <-ctx.Done():
	}
	return http.StatusUnauthorized, "wrong user name or password"
}

func (a *authenticator) addLogins(source string, n int) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.logins[source] += n
	if a.logins[source] == 0 {
		delete(a.logins, source)
	}
	return a.logins[source]
}
