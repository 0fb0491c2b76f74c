package tlsconfig

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"oncelog/config"
)

// The keys that supply stores.
const (
	keystoreFile = "ssl.keystore.location"
	keyFile      = "ssl.keystore.key.location"
	chainInline  = "ssl.keystore.certificate.chain"
	keyInline    = "ssl.keystore.key"
	trustFile    = "ssl.truststore.location"
	trustInline  = "ssl.truststore.certificates"
)

const maxStoreBytes = 16 << 20

var (
	keystoreKeys   = []string{keystoreFile, chainInline, keyFile, keyInline}
	truststoreKeys = []string{trustFile, trustInline}
	// optionKeys are the other keys that a TLS configuration depends on.
	optionKeys = []string{
		"ssl.keystore.type", "ssl.keystore.password", "ssl.key.password", "ssl.truststore.type",
		"ssl.truststore.password", "ssl.client.auth", protocolsKey, suitesKey,
	}
	// alternatives are the pairs of keys that exclude each other.
	alternatives = [][2]string{
		{keystoreFile, chainInline}, {keyFile, keyInline}, {trustFile, trustInline},
	}
)

// origin is a listener's view of the broker configuration, or a client's properties.
type origin interface {
	String(key string) string
	Key(key string) string
	Invalid(key, reason string) error
}

// settings holds the trimmed TLS settings of an origin. It is immutable.
type settings struct {
	origin
	values map[string]string
}

func settingsOf(o origin) settings {
	s := settings{o, map[string]string{}}
	for _, key := range slices.Concat(keystoreKeys, truststoreKeys, optionKeys) {
		s.values[key] = strings.TrimSpace(o.String(key))
	}
	// A listener's own store replaces a general one that is given in another form.
	own := func(key string) bool {
		return s.values[key] != "" && strings.HasPrefix(o.Key(key), "listener.name.")
	}
	for _, keys := range [][]string{keystoreKeys, truststoreKeys} {
		if !own(keys[0]) && !own(keys[1]) {
			continue
		}
		for _, key := range keys {
			if !own(key) && (key != keyInline || !own(chainInline)) {
				s.values[key] = ""
			}
		}
	}
	return s
}

// given returns those of keys that have a value.
func (s settings) given(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		return s.values[key] == ""
	})
}

type digest [sha256.Size]byte

// snapshot is settings with the contents that their stores had at one time.
type snapshot struct {
	settings
	contents map[string][]byte
	digest   digest    // of the values and the contents
	modified time.Time // of the newest file
}

func (s settings) read() (*snapshot, error) {
	for _, pair := range alternatives {
		if len(s.given(pair[:])) == 2 {
			return nil, s.Invalid(pair[0], s.Key(pair[1])+" is set too: remove one of them")
		}
	}
	snap := &snapshot{settings: s, contents: map[string][]byte{}}
	hash := sha256.New()
	fmt.Fprintf(hash, "%q", s.values)
	for _, key := range s.given(slices.Concat(keystoreKeys, truststoreKeys)) {
		data := []byte(s.values[key])
		if strings.HasSuffix(key, ".location") {
			var err error
			data, err = snap.readFile(config.ExpandHome(s.values[key]))
			if err != nil {
				if e, ok := errors.AsType[*fs.PathError](err); ok {
					err = e.Err
				}
				return nil, s.Invalid(key, err.Error())
			}
		}
		snap.contents[key] = data
		hash.Write(data)
	}
	hash.Sum(snap.digest[:0])
	return snap, nil
}

func (s *snapshot) readFile(name string) ([]byte, error) {
	// Opening a pipe could block forever.
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("not a regular file")
	}
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("user %d may not read it", os.Getuid())
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxStoreBytes+1))
	if len(data) > maxStoreBytes {
		return nil, fmt.Errorf("larger than %d MiB", maxStoreBytes>>20)
	}
	if info, err := f.Stat(); err == nil && info.ModTime().After(s.modified) {
		s.modified = info.ModTime()
	}
	return data, err
}

// material is a decoded snapshot. It is immutable once it is in use.
type material struct {
	config   *tls.Config
	trusted  []*x509.Certificate // empty without a truststore
	digest   digest
	warnings []string
}

// decode builds the parts of a configuration that servers and clients have in common.
func (s *snapshot) decode() (*material, error) {
	m := &material{config: &tls.Config{}, digest: s.digest}
	if keys := s.given(keystoreKeys); len(keys) > 0 {
		var own store
		err := s.fill(&own, "ssl.keystore", keys)
		if err != nil {
			return nil, err
		}
		m.config.Certificates, err = own.chains()
		if errors.Is(err, ErrNoKey) {
			return nil, s.Invalid(keys[0], err.Error()+": add it, or name its file in "+keyFile)
		}
		if err != nil {
			return nil, s.Invalid(keys[0], err.Error())
		}
		m.warnSkipped(s.Key(keys[0]), own.skipped)
	}
	if keys := s.given(truststoreKeys); len(keys) > 0 {
		trust := store{trust: true}
		if err := s.fill(&trust, "ssl.truststore", keys); err != nil {
			return nil, err
		}
		m.trusted = trust.certs
		if len(m.trusted) == 0 {
			return nil, s.Invalid(keys[0], trust.explain(errNoCertificate).Error())
		}
		m.warnSkipped(s.Key(keys[0]), trust.skipped)
	}
	return m, m.restrict(s.settings)
}

var errNoCertificate = errors.New("it has no certificate")

func (m *material) warnSkipped(key string, reasons []error) {
	for _, err := range reasons {
		m.warnf("%s: an entry is skipped: %v", key, err)
	}
}

// fill decodes the contents of keys, with the type and the password under prefix.
func (s *snapshot) fill(into *store, prefix string, keys []string) error {
	format := strings.ToUpper(s.values[prefix+".type"])
	if !slices.Contains([]string{"", "JKS", "PKCS12", "PEM"}, format) {
		return s.Invalid(prefix+".type", "not supported: use PEM, PKCS12 or JKS")
	}
	p := passwords{store: s.values[prefix+".password"]}
	p.key = cmp.Or(s.values["ssl.key.password"], p.store)
	for _, key := range keys {
		err := into.decode(s.contents[key], p)
		if errors.Is(err, errStorePassword) {
			return s.Invalid(key, s.Key(prefix+".password")+" is wrong or missing")
		}
		if err != nil {
			return s.Invalid(key, err.Error())
		}
	}
	return nil
}
