package server

import (
	"crypto/x509/pkix"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/peer"
	"oncelog/security/tlsconfig"
)

// securedCluster returns the settings of a cluster whose listeners all need TLS, a password and
// rights. The nodes log in as bob.
func securedCluster(t *testing.T) []string {
	ca, err := tlsconfig.NewAuthority("ca", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	hosts := []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"}
	leaf, err := ca.Issue(pkix.Name{CommonName: "node"}, hosts, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
		"inter.broker.listener.name=PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		"sasl.mechanism.inter.broker.protocol=PLAIN", "sasl.mechanism.controller.protocol=PLAIN",
		plainUsers("secret"), strings.Replace(plainUsers("secret"), "plaintext", "controller", 1),
		"ssl.keystore.type=PEM", "ssl.truststore.type=PEM", "connections.max.reauth.ms=20000",
		"ssl.keystore.key=" + string(leaf.KeyPEM()),
		"ssl.keystore.certificate.chain=" + string(leaf.CertPEM()),
		"ssl.truststore.certificates=" + string(ca.CertPEM()),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:bob", "delegation.token.secret.key=key",
	}
}

// requestAs sends one request to a listener of a secured cluster.
func (c *testCluster) requestAs(user string, id, port int32, req kmsg.Request) kmsg.Response {
	c.t.Helper()
	users := strings.Replace(plainUsers("secret"), "username=bob", "username="+user, 1)
	cfg := testConfig(c.t, "/data", append(slices.Clone(c.settings), users,
		"listeners=PLAINTEXT://:1,CONTROLLER://:2")...)
	pool := peer.NewPool(&peer.Dialer{
		Dial: c.dialer(0), Config: func() *config.Broker { return cfg },
	})
	defer pool.Close()
	resp, err := pool.Request(c.t.Context(), cluster.Endpoint{
		Name: "PLAINTEXT", Host: fmt.Sprint("127.0.0.", id), Port: port, Protocol: "SASL_SSL",
	}, req)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp
}

func TestNodesTalkThroughTLSAndSASL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, append(securedCluster(t), "create.topics=t:3:3")...)
		time.Sleep(time.Minute) // the sessions end several times
		former := c.controller()
		c.kill(former)
		id := c.controller()
		c.start(former)
		c.awaitFullISR("t")

		at := others(id)[0]
		create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 5000}
		create.Topics = []kmsg.CreateTopicsRequestTopic{
			{Topic: "u", NumPartitions: 1, ReplicationFactor: 3},
		}
		for _, step := range []struct {
			user string
			want int16
		}{{"alice", kerr.TopicAuthorizationFailed.Code}, {"bob", 0}} {
			resp := c.requestAs(step.user, at, 9092, create).(*kmsg.CreateTopicsResponse)
			if code := resp.Topics[0].ErrorCode; code != step.want {
				t.Errorf("%s creates a topic: code %d", step.user, code)
			}
		}
		token := c.requestAs("alice", at, 9092, &kmsg.CreateDelegationTokenRequest{Version: 3})
		if r := token.(*kmsg.CreateDelegationTokenResponse); r.ErrorCode != 0 ||
			r.PrincipalName != "alice" {
			t.Errorf("a forwarded token request: %+v", r)
		}
		for _, key := range []int16{56, 58, 62, 63, 67, 73} {
			req := kmsg.RequestForKey(key)
			req.SetVersion(c.nodes[id].apis[key].max)
			resp := reflect.ValueOf(c.requestAs("alice", id, 9093, req)).Elem()
			if resp.FieldByName("ErrorCode").Int() != int64(kerr.ClusterAuthorizationFailed.Code) {
				t.Errorf("alice may send %s", kmsg.NameForKey(key))
			}
		}
	})
}

func TestVoterMustBeASuperUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, append(securedCluster(t),
			"allow.everyone.if.no.acl.found=true", "super.users=User:alice")...)
		expectRefusal(t, c.launch(1), "User:bob may not talk to a voter")
	})
}
