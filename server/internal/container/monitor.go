package container

import (
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/protocol/report"
)

const (
	// returnTimeout is how long a client may take from a lookup to its first other request.
	returnTimeout = 10 * time.Second
	// A client retries if one connection sends minRetries lookups over at least minRetrySpan.
	minRetries   = 3
	minRetrySpan = 3 * time.Second
	// maxObserved bounds the clients that are observed at a time, and the verified sources.
	maxObserved = 64
)

// A Monitor warns once if a client looks up the broker's address and then does not use it.
//
// A lookup is a successful FindCoordinator, or a Metadata request that does not list all topics.
// Tools send those too, so the client must also show that it is waiting. Most libraries retry the
// lookup on the same connection. Java's before 4.0 stays connected in silence, but it asks for a
// topic or a coordinator only when it needs one.
type Monitor struct {
	Networks map[string]*Network    // by listener; other listeners are not observed
	Clients  func() []report.Client // the node's current and recent clients
	Log      *slog.Logger

	mu       sync.Mutex // guards the fields below
	observed map[clientKey]*lookups
	verified map[netip.Addr]bool // sources that have used the advertised address
	stranded netip.Addr          // the source in the warning
	done     bool                // the monitor has warned, or is closed
}

type clientKey struct {
	source netip.Addr
	id     string
}

// lookups describes those of one client within returnTimeout.
type lookups struct {
	timer      *time.Timer
	began      time.Time
	advertised string
	named      bool // a request named a topic or a coordinator
	retried    bool

	// Of the latest connection.
	session *network.Session
	first   time.Time
	count   int
}

// Completed observes a request and its response. It does nothing if m is nil.
func (m *Monitor) Completed(r *network.Request) {
	if m == nil {
		return
	}
	host, port, named := lookupResult(r)
	if host == "" {
		return
	}
	if n := m.Networks[r.Session.Listener.Name]; n == nil || n.IsNeighbor(r.Session) {
		return
	}
	// The node's list of clients has 255 bytes of an id.
	id := r.Header.ClientID
	key := clientKey{ipOf(r.Session.RemoteAddr), id[:min(len(id), 255)]}
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.observed[key]
	if m.done || m.verified[key.source] || l == nil && len(m.observed) == maxObserved {
		return
	}
	if l == nil {
		if m.observed == nil {
			m.observed = map[clientKey]*lookups{}
		}
		l = &lookups{began: r.Received, advertised: net.JoinHostPort(host, strconv.Itoa(int(port)))}
		l.timer = time.AfterFunc(returnTimeout, func() { m.judge(key) })
		m.observed[key] = l
	}
	if l.session != r.Session {
		l.session = r.Session
		l.first = r.Received
		l.count = 0
	}
	l.count++
	l.named = l.named || named
	l.retried = l.retried || l.count >= minRetries && r.Received.Sub(l.first) >= minRetrySpan
}

// lookupResult returns the address in the response to a lookup. For other requests, host is "".
func lookupResult(r *network.Request) (host string, port int32, named bool) {
	switch resp := r.Response().(type) {
	case *kmsg.MetadataResponse:
		req := r.Body.(*kmsg.MetadataRequest)
		listsAll := req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
		failed := func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode != 0 }
		if !listsAll && len(resp.Brokers) > 0 && !slices.ContainsFunc(resp.Topics, failed) {
			return resp.Brokers[0].Host, resp.Brokers[0].Port, len(req.Topics) > 0
		}
	case *kmsg.FindCoordinatorResponse:
		if len(resp.Coordinators) > 0 {
			return resp.Coordinators[0].Host, resp.Coordinators[0].Port, true
		}
		return resp.Host, resp.Port, true
	}
	return "", 0, false
}

// judge ends the observation of a client.
func (m *Monitor) judge(key clientKey) {
	m.mu.Lock()
	l := m.observed[key]
	delete(m.observed, key)
	m.mu.Unlock()
	if l == nil || !l.retried && !l.named {
		return
	}
	clients := m.clientsAt(key.source)
	verified := slices.ContainsFunc(clients, hasReturned)
	stranded := !verified && slices.ContainsFunc(clients,
		func(c report.Client) bool { return c.ID == key.id && l.isWaiting(c) })

	m.mu.Lock()
	if verified {
		if m.verified == nil || len(m.verified) == maxObserved {
			m.verified = map[netip.Addr]bool{}
		}
		m.verified[key.source] = true
	}
	warn := stranded && !m.done
	if warn {
		m.done = true
		m.stranded = key.source
	}
	m.mu.Unlock()
	if warn {
		m.Log.Warn("a client bootstrapped but has not connected to the advertised address; if it "+
			"uses another port or host, as with -p 19092:9092, set both like this: "+
			"-e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:19092 "+
			"-e KAFKA_ADVERTISED_NEIGHBORS_ENABLE=true",
			"advertised", l.advertised, "client", key.source.String(), "clientId", key.id)
	}
}

func (m *Monitor) clientsAt(source netip.Addr) []report.Client {
	host := source.String()
	return slices.DeleteFunc(m.Clients(), func(c report.Client) bool { return c.Host != host })
}

// hasReturned reports whether c has sent a request that clients do not send to a bootstrap address.
func hasReturned(c report.Client) bool {
	return slices.ContainsFunc(c.APIs, func(a report.APIUse) bool {
		switch a.Name {
		case "Produce", "Fetch", "ShareFetch", "JoinGroup", "ConsumerGroupHeartbeat":
			return true
		}
		return false
	})
}

// isWaiting reports whether c, the sender of l, has made no progress and has not finished.
func (l *lookups) isWaiting(c report.Client) bool {
	progressed := slices.ContainsFunc(c.APIs, func(a report.APIUse) bool {
		switch a.Name {
		case "ApiVersions", "Metadata", "FindCoordinator", "InitProducerID",
			"GetTelemetrySubscriptions", "PushTelemetry":
			return false // any broker serves these
		}
		return !a.Last.Before(l.began)
	})
	return !progressed && (l.retried || c.Library == "apache-kafka-java" && c.Open > 0)
}

// Stranded returns the source address in the warning. It returns "" if there was none, if a client
// from there has since used the advertised address, or if m is nil.
func (m *Monitor) Stranded() string {
	if m == nil {
		return ""
	}
	m.mu.Lock()
	source := m.stranded
	m.mu.Unlock()
	if !source.IsValid() || slices.ContainsFunc(m.clientsAt(source), hasReturned) {
		return ""
	}
	return source.String()
}

// Close stops the timers. It does nothing if m is nil.
func (m *Monitor) Close() {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.observed {
		l.timer.Stop()
	}
	m.observed = nil
	m.done = true
}
