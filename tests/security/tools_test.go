//go:build interop

package security

import (
	"context"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

// expectRoundTrip writes a record with the console producer and reads it with the console consumer.
func expectRoundTrip(t *testing.T, address, topic string, properties ...string) {
	t.Helper()
	binary := brokertest.Binary(t) // the first call builds it
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, tool := range [][]string{
		{"kafka-console-producer"},
		{"kafka-console-consumer", "--group=" + topic, "--from-beginning", "--max-messages=1"},
	} {
		args := append(tool, "--bootstrap-server="+address, "--topic="+topic)
		for _, property := range properties {
			args = append(args, "--command-property="+property)
		}
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Stdin = strings.NewReader("hello\n")
		out, err := cmd.CombinedOutput()
		if err != nil || len(tool) > 1 && !strings.Contains(string(out), "hello\n") {
			t.Fatalf("%s, %s: %v: %s", topic, tool[0], err, out)
		}
	}
}

func TestConsoleToolsUseEveryMechanism(t *testing.T) {
	idp := newTokenIssuer(t)
	b := startSASLBroker(t, "file:"+idp.file, "group.initial.rebalance.delay.ms=0")
	bearer := filepath.Join(t.TempDir(), "token")
	orPanic(0, os.WriteFile(bearer, []byte(idp.issue("kafka").Token), 0o600))
	token, _ := b.delegationToken()
	for topic, login := range map[string][]string{
		"plain": {"sasl.mechanism=PLAIN", "sasl.username=pat", "sasl.password=c4nary-pat"},
		"scram": {"sasl.mechanism=SCRAM-SHA-256", "sasl.username=sam", "sasl.password=c4nary-sam"},
		"token": {"sasl.mechanism=SCRAM-SHA-512", fmt.Sprintf("sasl.jaas.config="+
			"org.apache.kafka.common.security.scram.ScramLoginModule required "+
			"username=%q password=%q tokenauth=true;", token.User, token.Pass)},
		"oauth": {
			"sasl.mechanism=OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url=file:" + bearer,
		},
	} {
		expectRoundTrip(t, b.Addr(), topic, append(login, "security.protocol=SASL_PLAINTEXT")...)
	}
}

func TestConsoleToolsUseAClientCertificate(t *testing.T) {
	b := startCertified(t, "ssl.client.auth=required", "group.initial.rebalance.delay.ms=0")
	id := orPanic(b.ca.Issue(pkix.Name{CommonName: "client"}, nil, time.Hour))
	expectRoundTrip(t, b.Addr(), "t", "security.protocol=SSL",
		"ssl.truststore.certificates="+string(b.ca.CertPEM()),
		"ssl.keystore.key="+string(id.KeyPEM()),
		"ssl.keystore.certificate.chain="+string(id.CertPEM()))
}
