package workload

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// AdminOf returns the options with which a client logs in as the admin of a secured data directory.
func AdminOf(t testing.TB, dataDir string) []kgo.Opt {
	t.Helper()
	ca, caErr := os.ReadFile(filepath.Join(dataDir, "secure", "ca.pem"))
	password, err := os.ReadFile(filepath.Join(dataDir, "secure", "admin.password"))
	roots := x509.NewCertPool()
	err = errors.Join(caErr, err)
	if err != nil || !roots.AppendCertsFromPEM(ca) {
		t.Fatalf("%s has no authority and password: %v", dataDir, err)
	}
	admin := scram.Auth{User: "admin", Pass: strings.TrimSpace(string(password))}
	return []kgo.Opt{
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(admin.AsSha512Mechanism()),
	}
}
