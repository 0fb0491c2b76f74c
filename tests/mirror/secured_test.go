package mirror

import (
	"crypto/x509/pkix"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security/tlsconfig"
)

func TestSecuredSource(t *testing.T) {
	t.Parallel()
	ca, err := tlsconfig.NewAuthority("ca", time.Hour)
	must(t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "source"}, []string{"127.0.0.1"}, time.Hour)
	must(t, err)
	const module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS",
	}
	source := startSource(t, 1, append(authorizer,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:SASL_SSL,CONTROLLER:PLAINTEXT",
		"listener.name.client.sasl.enabled.mechanisms=SCRAM-SHA-256",
		"listener.name.client.scram-sha-256.sasl.jaas.config="+module+";",
		"ssl.keystore.type=PEM",
		"ssl.keystore.location="+writeFile(t, string(id.KeyPEM()), string(id.CertPEM())))...)
	const (
		acl    = "kafka-acls --force --allow-principal User:mirror --operation DescribeConfigs "
		topics = acl + "--operation Read --topic * "
	)
	for _, line := range []string{
		"kafka-configs --alter --user mirror --add-config SCRAM-SHA-256=[password=secret]",
		"kafka-configs --alter --user mirror --add-config consumer_byte_rate=100000000",
		topics + "--add", acl + "--operation Describe --group * --cluster --add",
		"topic create orders", "produce orders --transaction <a <b",
	} {
		source.run(line, 0)
	}
	login := func(password string) []string {
		return []string{
			"security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", "ssl.truststore.type=PEM",
			"ssl.truststore.location=" + writeFile(t, string(ca.CertPEM())),
			"sasl.jaas.config=" + module + ` username="mirror" password="` + password + `";`,
		}
	}
	setting := mirrorOf(t, source.clients(), login("wrong")...)
	mirror := startOncelog(t, 1, append(authorizer, setting)...)
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("mirror", 1, "the login has failed")
	_, file, _ := strings.Cut(setting, "=")
	_, right, _ := strings.Cut(mirrorOf(t, source.clients(), login("secret")...), "=")
	must(t, os.Rename(right, file))
	mirror.awaitCut(1)
	mirror.run("mirror", 0, "6 ACLs", `Not copied: the passwords of 1 user \(mirror\)`)
	mirror.run("kafka-acls --list --topic *", 0, "User:mirror.*READ")
	mirror.run("kafka-configs --describe --user mirror", 0, "consumer_byte_rate=1")

	mirror.run(topics+"--remove", 0)
	mirror.await("kafka-acls --list --topic *", 0, "User:mirror.*READ")

	const other = "kafka-acls --force --operation Read --topic orders --allow-principal User:"
	mirror.run(other+"local --add", 0)
	source.run(other+"copied --add", 0)
	mirror.await("kafka-acls --list --topic orders", 0, "User:copied")

	// A lost right hides a topic like a deletion.
	source.run(topics+"--remove", 0)
	mirror.await("mirror", 1, "orders: the login may no longer describe it; it is kept",
		"the login may not see every topic")
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "nothing has changed")
	mirror.wantOrders("a", "b")
	source.run(topics+"--add", 0)
	source.run(other+"copied --remove", 0)
	source.run("produce orders <c", 0)
	mirror.run("mirror promote", 0, "Not copied: the passwords", "Promoted without loss")
	acls := mirror.run("kafka-acls --list --topic orders", 0, "User:local")
	if strings.Contains(acls, "User:copied") {
		t.Errorf("an ACL that the source has removed is left:\n%s", acls)
	}
	mirror.wantOrders("a", "b", "c")
}

func TestACLsHideTheOffsetsAndForbidThePromotion(t *testing.T) {
	t.Parallel()
	authorizer := []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	}
	const (
		allow = "kafka-acls --add --allow-principal User:* --operation All "
		deny  = "kafka-acls --add --deny-principal User:* "
	)
	source := startOncelog(t, 1, authorizer...)
	for _, line := range []string{
		"topic create orders", "produce orders <a <b",
		"kafka-consumer-groups --group g --reset-offsets --topic orders --to-offset 1 --execute",
		allow + "--topic __consumer_offsets", deny + "--operation Read --topic __consumer_offsets",
	} {
		source.run(line, 0)
	}
	mirror := startOncelog(t, 1, append(authorizer, mirrorOf(t, source.clients()))...)
	mirror.await("mirror", 0, "hides __consumer_offsets")
	mirror.run(allow+"--cluster", 0)
	mirror.run(deny+"--operation Alter --cluster", 0)
	mirror.run("mirror promote --force --keep-all", 1, "needs ALTER on the cluster")
	mirror.await("mirror", 0, "hides __consumer_offsets")
}

// The mirror's own topic has the offsets of all groups, if the source hides those.
func TestRightOnAllTopicsDoesNotShowTheMirrorsState(t *testing.T) {
	t.Parallel()
	const allow = "kafka-acls --add --allow-principal User:* --operation "
	source := startOncelog(t, 1)
	source.run("topic create orders", 0)
	source.run("produce orders <a", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	mirror.awaitCut(1)
	mirror.run("consume __mirror_samples", 0, "Sample")
	mirror.run(allow+"All --topic *", 0)
	mirror.run(allow+"Describe --cluster", 0)
	mirror.run("consume __mirror_samples", 1, "__mirror_samples")
	mirror.run("kafka-topics --list", 0, "^orders\n$")
	mirror.wantOrders("a")
}

func TestUserThatTheSourceHasRemovedIsNamed(t *testing.T) {
	source, mirror := startPair(t)
	const eve = "kafka-configs --alter --entity-type users --entity-name eve "
	for _, s := range []*site{source, mirror} {
		s.run(eve+"--add-config SCRAM-SHA-512=[password=secret]", 0)
	}
	source.run(eve+"--delete-config SCRAM-SHA-512", 0)
	mirror.await("mirror promote --dry-run", 0, `1 user that only this cluster has \(eve\)`)
}

// Kafka accepts and enforces this spelling of a range.
func TestACLThatTheMirrorCannotStoreOpensNothing(t *testing.T) {
	t.Parallel()
	open := []string{"allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
	source := startOncelog(t, 1, open...)
	source.createTopics(1, "hidden", "denied", "allowed")
	for _, acl := range []string{
		"--topic hidden --deny-principal User:ANONYMOUS --deny-host 127.0.0.0/8",
		"--topic denied --deny-principal User:eve --deny-host 127.0.0.0/8",
		"--topic allowed --allow-principal User:* --allow-host 127.0.0.0/8",
		"--topic denied --allow-principal User:*",
	} {
		source.run("kafka-acls --add --operation All "+acl, 0)
	}
	source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.DescribeACLsResponse)
		for i := 0; ok && i < len(r.Resources); i++ {
			for j := range r.Resources[i].ACLs {
				host := &r.Resources[i].ACLs[j].Host
				*host = strings.Replace(*host, "127.0.0.0/", "127.000.000.000/", 1)
			}
		}
	})
	mirror := startOncelog(t, 1, append(open, mirrorOf(t, source.clients()))...)
	mirror.await("mirror", 1, ": an ACL of the source hides it", "an unsupported ACL")
	mirror.run("kafka-acls --list --topic denied", 0, `User:eve, host=\*, .*DENY`)
	mirror.run("consume allowed", 1, "AUTHORIZATION_FAILED")
}
