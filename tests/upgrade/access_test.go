package upgrade

import (
	"bytes"
	"encoding/base64"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/tests/brokertest"
)

// fromKafka was written by Apache Kafka. All users but bob may read the topic orders.
const fromKafka = "testdata/users/kafka-4.4.zip"

// kafkaToken is what Kafka issued for fromKafka. Its owner is alice, and bob may renew it.
var kafkaToken = scram.Auth{
	User: "WKzTYNr2QB6kiLRMvgm58g", IsToken: true,
	Pass: "9YFW4WaFpKXJg5uoc5Ys/COCh3lBnFqIOogOf34XkFAD" +
		"6a0CDjjm0ZNZxoanXblxbXFj3WUd+azIDN23B6XBuQ==",
}

const authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"

func startLocked(t *testing.T, dir string, set ...string) *brokertest.Broker {
	return brokertest.StartIn(t, dir, slices.Concat(settings, []string{
		"listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", authorizer,
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
		"connection.failed.authentication.delay.ms=0", "delegation.token.secret.key=token-secret",
	}, set)...)
}

func password(user string) scram.Auth { return scram.Auth{User: user, Pass: user + "-secret"} }

var (
	alice = password("alice").AsSha512Mechanism()
	bob   = password("bob").AsSha256Mechanism()
)

// expectAccess logs in and describes the topic orders.
func expectAccess(t *testing.T, b *brokertest.Broker, login sasl.Mechanism, want error) {
	t.Helper()
	cl := client(t, b, kgo.SASL(login))
	defer cl.Close()
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}
	resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func expectOutput(t *testing.T, dir, want string, args ...string) {
	t.Helper()
	if out, ok := run(t, dir, args...); !ok || !strings.Contains(out, want) {
		t.Fatalf("%s: %s", args[0], out)
	}
}

func TestEarlierUsersCanLogIn(t *testing.T) {
	t.Parallel()
	dir := unpack(t, withUsers)
	b := startLocked(t, dir, "super.users=User:alice")
	checkUsersAndQuotas(t, client(t, b, kgo.SASL(alice)))
	expectAccess(t, b, password("bob").AsSha512Mechanism(), kerr.TopicAuthorizationFailed)
	expectAccess(t, b, password("gone").AsSha256Mechanism(), kerr.SaslAuthenticationFailed)
	for _, name := range []string{store, "data/raft/snapshots"} {
		st, err := os.Stat(filepath.Join(dir, name))
		noError(t, err)
		if st.Mode()&0o007 != 0 {
			t.Errorf("%s has mode %v", name, st.Mode())
		}
	}
}

func TestKafkasUsersKeepTheirAccess(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	dir := unpack(t, fromKafka)
	token := kafkaToken.AsSha256Mechanism()
	expectOutput(t, dir, "2 SCRAM users, 2 ACLs", "import", "data")
	b := startLocked(t, dir, "delegation.token.secret.key=another")
	expectAccess(t, b, alice, nil)
	expectAccess(t, b, bob, kerr.TopicAuthorizationFailed)
	expectAccess(t, b, token, kerr.SaslAuthenticationFailed)
	b.Kill()

	b = startLocked(t, dir)
	expectAccess(t, b, token, nil)
	expectAccess(t, b, kafkaToken.AsSha512Mechanism(), nil)
	mac, _ := base64.StdEncoding.DecodeString(kafkaToken.Pass)
	_, err := kadm.NewClient(client(t, b, kgo.SASL(token))).RenewDelegationToken(ctx, mac, 0)
	if !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
		t.Errorf("the token renews itself: %v", err)
	}
	remove := &kmsg.ExpireDelegationTokenRequest{HMAC: mac, ExpiryPeriodMillis: -1}
	_, err = remove.RequestWith(ctx, client(t, b, kgo.SASL(bob)))
	noError(t, err)
	b.Stop()
	expectOutput(t, dir, "are not imported", "import", "data")
	b.Restart()
	expectAccess(t, b, token, kerr.SaslAuthenticationFailed)
}

// The entry that denies alice is destroyed, while the one that allows her survives.
func TestRepairDoesNotDropADenial(t *testing.T) {
	t.Parallel()
	dir := unpack(t, fromKafka)
	expectOutput(t, dir, "imported", "import", "data")
	b := startLocked(t, dir, "super.users=User:bob")
	_, err := kadm.NewClient(client(t, b, kgo.SASL(bob))).CreateACLs(t.Context(), kadm.NewACLs().
		Deny("User:alice").DenyHosts("127.0.0.0/9").Topics("orders").Operations(kadm.OpAll).
		ResourcePatternType(kadm.ACLPatternLiteral))
	noError(t, err)
	b.Stop()
	noError(t, edit(filepath.Join(dir, store), func(b []byte) []byte {
		return bytes.ReplaceAll(b, []byte("127.0.0.0/9"), []byte("126.0.0.0/9"))
	}))
	expectOutput(t, dir, "2 ACLs were recovered, but a DENY may be lost", "repair")
	expectOutput(t, dir, "deny everything", "check", "data")
	b.Restart()
	expectAccess(t, b, alice, kerr.TopicAuthorizationFailed)
	expectAccess(t, b, kafkaToken.AsSha256Mechanism(), kerr.SaslAuthenticationFailed)
	_, err = kadm.NewClient(client(t, b, kgo.SASL(bob))).DeleteACLs(t.Context(), kadm.NewACLs().
		Deny("User:*").DenyHosts().AnyResource().Operations(kadm.OpAll).
		ResourcePatternType(kadm.ACLPatternLiteral))
	noError(t, err)
	expectAccess(t, b, alice, nil)

	// Without any metadata, only the settings show that there may have been denials.
	b.Stop()
	noError(t, os.RemoveAll(filepath.Join(dir, "data/raft")))
	noError(t, os.RemoveAll(filepath.Join(dir, "data/__cluster_metadata-0")))
	expectOutput(t, dir, "only super.users", "repair", "--set", authorizer)
	expectOutput(t, dir, "deny everything", "check", "data")
}

// Kafka's metadata log lacks the denials that were added after the first import.
func TestImportAfterALossRestrictsAccess(t *testing.T) {
	t.Parallel()
	dir := unpack(t, fromKafka)
	expectOutput(t, dir, "imported", "import", "data")
	noError(t, os.RemoveAll(filepath.Join(dir, "data/raft")))
	expectOutput(t, dir, "a DENY may be lost", "import", "data")
	expectAccess(t, startLocked(t, dir), alice, kerr.TopicAuthorizationFailed)
}

// Formatting again, as scripts do before each start, does not reset a password.
func TestFormatAddsUsersOnce(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	dir := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(dir, "file"), []byte("node.id=1\nlog.dirs=data"), 0o644))
	for _, secret := range []string{"alice-secret", "another"} {
		cmd := exec.Command(brokertest.Binary(t), "kafka-storage", "format", "-g", "-c", "file",
			"-t", "4L6g3nShT-eMCtK--X86sw", "-S", "SCRAM-SHA-256=[name=bob,password=bob-secret]",
			"--add-scram", "SCRAM-SHA-512=[name=alice,password="+secret+"]")
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	b := startLocked(t, dir, "super.users=User:alice")
	expectAccess(t, b, alice, kerr.UnknownTopicOrPartition)
	expectAccess(t, b, bob, kerr.TopicAuthorizationFailed)
}
