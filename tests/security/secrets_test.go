//go:build interop

package security

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func TestNoSecretInLogsMetricsOrConfigs(t *testing.T) {
	t.Setenv("ONCELOG_LOG_LEVEL", "debug")
	idp := newTokenIssuer(t)
	settings, ca, leaf := httpsSettings("SASL_SSL", "none")
	b := startSASLBroker(t, "file:"+idp.file, append(settings,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:pat", "sasl.jaas.config=m required password=c4nary;",
		"sasl.oauthbearer.client.credentials.client.secret=c4nary",
		"listener.name.other.ssl.key.password=c4nary", "ssl.keystore.pasword=c4nary")...)
	trust := &tls.Config{RootCAs: ca.Pool()}
	b.expectLogin(plain.Auth{User: "c4nary-pat", Pass: "pat"}.AsMechanism(), false)
	b.expectHTTP(trust, "/", "c4nary-pat", "pat", 401)
	token, mac := b.delegationToken()
	bearer := idp.issue("kafka")
	for _, suffix := range []string{"", "x"} {
		for _, mechanisms := range everyMechanism(token, bearer, suffix) {
			for _, m := range mechanisms {
				b.expectLogin(m, suffix == "")
			}
		}
	}
	orPanic(b.admin.RenewDelegationToken(t.Context(), mac, 0))
	orPanic(b.admin.ExpireDelegationToken(t.Context(), mac, 0))
	outputs := map[string]string{}
	for _, key := range []string{
		"listener.name.plaintext.ssl.key.password", "listener.name.http.ssl.keystore.key",
		"listener.name.plaintext.scram-sha-256.sasl.jaas.config", "delegation.token.secret.key",
	} {
		change := []kadm.AlterConfig{{Name: key, Value: new(canary)}}
		outputs[key] = fmt.Sprint(orPanic(b.admin.AlterBrokerConfigs(t.Context(), change, 1)))
	}
	outputs["configs"] = string(orPanic(json.Marshal(orPanic(b.pat.Request(t.Context(),
		&kmsg.DescribeConfigsRequest{
			IncludeSynonyms: true,
			Resources: []kmsg.DescribeConfigsRequestResource{
				{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"},
			},
		})))))
	outputs["metrics"] = b.expectHTTP(trust, "/metrics", "pat", "c4nary-pat", 200)
	b.Stop()
	outputs["log"] = b.Log()
	for name, want := range map[string]string{
		"configs": "plain.sasl.jaas.config", "metrics": "oncelog_", "log": "level=DEBUG",
	} {
		if !strings.Contains(outputs[name], want) {
			t.Errorf("%s: no %q, so the search proves nothing", name, want)
		}
	}
	decimal := func(b []byte) string { return strings.Trim(fmt.Sprint(b), "[]") }
	for _, secret := range []string{
		canary, decimal([]byte(canary)), hex.EncodeToString([]byte(canary)),
		token.Pass, decimal(mac), hex.EncodeToString(mac), strings.Split(bearer.Token, ".")[2],
		strings.Split(string(leaf.KeyPEM()), "\n")[2],
		base64.StdEncoding.EncodeToString([]byte("pat:c4nary-pat")),
	} {
		for name, text := range outputs {
			if before, _, found := strings.Cut(text, secret); found {
				t.Errorf("%s: a secret follows %q", name, before[max(0, len(before)-200):])
			}
		}
	}
}
