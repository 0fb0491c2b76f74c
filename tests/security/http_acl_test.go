//go:build interop

package security

import (
	"crypto/tls"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestHTTPPortNeedsDescribeOnTheCluster(t *testing.T) {
	for _, c := range []struct {
		protocol, clientAuth, user, principal string
		denied                                int
	}{
		{"SASL_SSL", "none", "scraper", "User:scraper", 403},
		{"SSL", "required", "pat", "User:CN=node", 403}, // an unchecked name must not count
		{"SSL", "none", "", "User:ANONYMOUS", 200},
	} {
		settings, ca, leaf := httpsSettings(c.protocol, c.clientAuth)
		b := startSASLBroker(t, "file:"+newTokenIssuer(t).file, append(settings,
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:pat", "listener.name.http.sasl.enabled.mechanisms=PLAIN",
			"listener.name.http.plain.sasl.jaas.config=org.apache.kafka.common.security.plain."+
				"PlainLoginModule required user_scraper=secret;")...)
		config := &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{leaf.Certificate}}
		expect := func(acl *kadm.ACLBuilder, status int) {
			t.Helper()
			acl.Clusters().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)
			orPanic(0, orPanic(b.admin.CreateACLs(t.Context(), acl))[0].Err)
			b.expectHTTP(config, "/metrics", c.user, "secret", status)
			b.expectHTTP(config, "/readyz", "", "", 200)
		}
		expect(kadm.NewACLs().Allow(c.principal).AllowHosts("192.0.2.1"), c.denied)
		expect(kadm.NewACLs().Allow(c.principal).AllowHosts("127.0.0.0/8"), 200)
		expect(kadm.NewACLs().Deny(c.principal).DenyHosts("127.0.0.1"), c.denied)
		change := []kadm.AlterConfig{
			{Name: "listener.name.http.ssl.client.auth", Value: new("requested")},
		}
		orPanic(0, orPanic(b.admin.AlterBrokerConfigs(t.Context(), change, 1))[0].Err)
		b.expectHTTP(&tls.Config{RootCAs: ca.Pool()}, "/metrics", c.user, "secret", 403)
	}
}
