package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/config"
)

const (
	// rereadInterval is the minimum time between two reads of the files.
	rereadInterval = time.Second
	// settleTime is how long files must be unmodified before they are loaded. A PEM file that is
	// still being written can be valid and lack certificates.
	settleTime = 200 * time.Millisecond
	// expiryNotice is how long before a certificate expires the daily warnings begin.
	expiryNotice = 30 * 24 * time.Hour
)

// Server is the TLS configuration of one listener. It reloads when its files or dynamic settings
// change, and is a prometheus.Collector. It is safe for concurrent use.
type Server struct {
	log     *slog.Logger
	rules   []rule
	metrics metrics
	current atomic.Pointer[material]
	stale   atomic.Bool // the last reload failed

	mu       sync.Mutex // guards the fields below; a handshake never waits for it
	settings settings
	due      time.Time // of the next read
	checked  digest    // accepted by Check, so it need not settle
	failure  string    // the failure that was logged last
	remind   time.Time // of the next line about expiry
}

// NewServer loads the stores that a listener's view of the configuration names. log may be nil.
func NewServer(cfg *config.Broker, log *slog.Logger) (*Server, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Server{
		log: log.With("listener", cfg.ListenerName()), settings: settingsOf(cfg),
		metrics: newMetrics(cfg.ListenerName()),
	}
	var err error
	s.rules, err = parseRules(cfg.String(rulesKey))
	if err != nil {
		return nil, cfg.Invalid(rulesKey, err.Error())
	}
	m, err := s.load(s.settings)
	if err != nil {
		return nil, err
	}
	s.adoptLocked(m, "TLS certificate loaded")
	s.remindLocked(time.Now())
	return s, nil
}

// Config returns a configuration that gives each handshake the current certificates and settings.
func (s *Server) Config() *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return s.refresh().config, nil
	}}
}

// Principal returns the principal of a completed handshake, which is User:ANONYMOUS without a
// client certificate. It fails if no mapping rule matches.
func (s *Server) Principal(state tls.ConnectionState) (string, error) {
	if len(state.VerifiedChains) == 0 {
		return "User:ANONYMOUS", nil
	}
	name, err := distinguishedName(state.VerifiedChains[0][0].RawSubject)
	if err == nil {
		name, err = mapName(s.rules, name)
	}
	if err != nil {
		return "", err
	}
	return "User:" + name, nil
}

// Check reports whether a dynamic update to cfg is acceptable. It reads the files even if their
// names are unchanged, and makes the next handshake do so too.
func (s *Server) Check(cfg *config.Broker) error {
	m, err := s.load(settingsOf(cfg))
	if err != nil {
		return err
	}
	old := s.current.Load()
	if m.trustsPublic() && !old.trustsPublic() {
		return cfg.Invalid(trustFile, "the listener would trust every public authority")
	}
	for _, before := range old.config.Certificates {
		for _, after := range m.config.Certificates {
			err = checkSuccessor(cfg, before.Leaf, after.Leaf)
			if err == nil {
				break
			}
		}
		if err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked = m.digest
	s.due = time.Time{}
	return nil
}

// checkSuccessor requires that a new certificate keeps the names of the old one.
func checkSuccessor(cfg *config.Broker, before, after *x509.Certificate) error {
	from := subjectOf(before)
	to := subjectOf(after)
	if !strings.EqualFold(from, to) && !cfg.Bool("ssl.allow.dn.changes") {
		return fmt.Errorf(
			"the subject would change from %q to %q, and ssl.allow.dn.changes is false",
			from, to)
	}
	kept := alternativeNames(after)
	for _, name := range alternativeNames(before) {
		if !slices.Contains(kept, name) && !cfg.Bool("ssl.allow.san.changes") {
			return fmt.Errorf(
				"the certificate lacks the name %q, and ssl.allow.san.changes is false",
				name)
		}
	}
	return nil
}

// Update applies changed settings to new connections. After an error the server keeps its previous
// configuration until the files that cfg names become usable.
func (s *Server) Update(cfg *config.Broker) error {
	next := settingsOf(cfg)
	s.mu.Lock()
	defer s.mu.Unlock()
	if maps.Equal(next.values, s.settings.values) {
		return nil
	}
	s.settings = next
	m, err := s.load(next)
	s.stale.Store(err != nil)
	if err == nil {
		s.adoptLocked(m, "TLS settings updated")
	}
	return err
}

// Reload reads the files at once. The caller knows that they are complete.
func (s *Server) Reload() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	snap, err := s.settings.read()
	if err != nil {
		return err
	}
	s.checked = snap.digest
	return s.reloadLocked(time.Now())
}

// Certificates returns the chains that the listener presents, and the authorities that it trusts.
func (s *Server) Certificates() (all []*x509.Certificate) {
	m := s.refresh()
	for _, chain := range m.config.Certificates {
		for _, der := range chain.Certificate {
			if c, err := x509.ParseCertificate(der); err == nil {
				all = append(all, c)
			}
		}
	}
	return append(all, m.trusted...)
}

// refresh returns the current material, after rereading the files if that is due.
func (s *Server) refresh() *material {
	if !s.mu.TryLock() {
		return s.current.Load()
	}
	defer s.mu.Unlock()
	if now := time.Now(); !now.Before(s.due) {
		s.due = now.Add(rereadInterval)
		err := s.reloadLocked(now)
		s.stale.Store(err != nil)
		if err == nil {
			s.failure = ""
		} else if err.Error() != s.failure {
			s.failure = err.Error()
			s.log.Warn("TLS files are unusable; keeping the previous ones", "error", err)
		}
		s.remindLocked(now)
	}
	return s.current.Load()
}

func (s *Server) reloadLocked(now time.Time) error {
	snap, err := s.settings.read()
	if err != nil || snap.digest == s.current.Load().digest {
		return err
	}
	if now.Sub(snap.modified).Abs() < settleTime && snap.digest != s.checked {
		s.due = now.Add(settleTime)
		return nil
	}
	m, err := s.build(snap, now)
	if err == nil {
		s.adoptLocked(m, "TLS files reloaded")
	}
	return err
}

func (s *Server) load(from settings) (*material, error) {
	snap, err := from.read()
	if err != nil {
		return nil, err
	}
	return s.build(snap, time.Now())
}

func (s *Server) build(snap *snapshot, now time.Time) (*material, error) {
	keys := snap.given(keystoreKeys)
	if len(keys) == 0 {
		return nil, snap.Invalid(keystoreFile, "a TLS listener needs a key and a certificate")
	}
	m, err := snap.decode()
	if err != nil {
		return nil, err
	}
	c := m.config
	c.Certificates = slices.DeleteFunc(c.Certificates, func(c tls.Certificate) bool {
		err = s.checkDates(c.Leaf, now)
		if err != nil {
			m.warnSkipped(snap.Key(keys[0]), []error{err})
		}
		return err != nil
	})
	if len(c.Certificates) == 0 {
		return nil, snap.Invalid(keys[0], err.Error())
	}
	// Connections are long-lived, and a resumed session would outlast a change of the stores.
	c.SessionTicketsDisabled = true
	c.DynamicRecordSizingDisabled = true
	c.ClientCAs = poolOf(m.trusted)
	switch snap.values["ssl.client.auth"] {
	case "required":
		c.ClientAuth = tls.RequireAndVerifyClientCert
	case "requested":
		c.ClientAuth = tls.VerifyClientCertIfGiven
	}
	if m.trustsPublic() {
		m.warnf("without %s, client certificates of every public authority are accepted", trustFile)
	}
	return m, nil
}

// checkDates rejects a certificate that clients would reject. The certificate in use always passes,
// so that it does not block a new truststore. At startup, a certificate that is not valid yet is
// accepted.
func (s *Server) checkDates(leaf *x509.Certificate, now time.Time) error {
	old := s.current.Load()
	switch {
	case old != nil && slices.ContainsFunc(old.leaves(), leaf.Equal):
	case now.After(leaf.NotAfter):
		return fmt.Errorf("the certificate %q expired on %s", subjectOf(leaf),
			leaf.NotAfter.Format(time.RFC3339))
	case old != nil && now.Before(leaf.NotBefore):
		return fmt.Errorf("the certificate %q is not valid before %s", subjectOf(leaf),
			leaf.NotBefore.Format(time.RFC3339))
	}
	return nil
}

func (s *Server) adoptLocked(m *material, message string) {
	s.current.Store(m)
	s.remind = time.Time{}
	leaf := firstToExpire(m.leaves())
	s.log.Info(message, "subject", subjectOf(leaf),
		"names", strings.Join(alternativeNames(leaf), ","), "expires", leaf.NotAfter)
	for _, w := range m.warnings {
		s.log.Warn(w)
	}
}

// remindLocked logs once a day while the certificate is invalid or about to expire.
func (s *Server) remindLocked(now time.Time) {
	if now.Before(s.remind) {
		return
	}
	leaf := firstToExpire(s.current.Load().leaves())
	log := s.log.With("subject", subjectOf(leaf), "expires", leaf.NotAfter)
	wait := 24 * time.Hour
	left := leaf.NotAfter.Sub(now)
	switch {
	case left <= 0:
		log.Error("TLS certificate has expired; clients reject it until its file is replaced")
		left = wait
	case now.Before(leaf.NotBefore):
		log.Warn("TLS certificate is not valid yet; check the clock", "from", leaf.NotBefore)
	case left < min(expiryNotice, leaf.NotAfter.Sub(leaf.NotBefore)/5):
		log.Warn("TLS certificate expires soon")
	}
	s.remind = now.Add(min(wait, left))
}

// trustsPublic reports whether client certificates are verified against the system's authorities.
func (m *material) trustsPublic() bool {
	return m.config.ClientAuth != tls.NoClientCert && len(m.trusted) == 0
}

func (m *material) leaves() []*x509.Certificate {
	var all []*x509.Certificate
	for _, c := range m.config.Certificates {
		all = append(all, c.Leaf)
	}
	return all
}

func firstToExpire(certs []*x509.Certificate) *x509.Certificate {
	return slices.MinFunc(certs, func(a, b *x509.Certificate) int {
		return a.NotAfter.Compare(b.NotAfter)
	})
}
