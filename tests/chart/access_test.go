//go:build chart

package chart

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/testenv"
	"oncelog/security/tlsconfig"
	"oncelog/tests/workload"
)

func produce(t *testing.T, cl *kgo.Client, topic, value string) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
}

// fromOutside returns a dialer that reaches only some hosts, and checks the certificate for each.
func fromOutside(t *testing.T, authority []byte, hosts ...string) kgo.Opt {
	// The limit is the client's default. An attempt to reach a pod that has gone gets no answer.
	dialer := &tls.Dialer{
		NetDialer: &net.Dialer{Timeout: 10 * time.Second}, Config: trusting(authority),
	}
	return kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		if host, _, _ := net.SplitHostPort(address); !slices.Contains(hosts, host) {
			t.Errorf("a client outside is sent to %s", address)
		}
		return dialer.DialContext(ctx, network, address)
	})
}

func (s *site) putSecret(name string, data map[string][]byte) {
	s.t.Helper()
	object, err := json.Marshal(map[string]any{
		"apiVersion": "v1", "kind": "Secret", "metadata": map[string]string{"name": name},
		"data": data,
	})
	must(s.t, err)
	s.feed("kubectl apply -f -", string(object))
}

func TestOutsideClientUsesNodePortsThatAreAddedLater(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.helm(upgrade + "--wait --set external.type=NodePort")
	machine := s.run("kubectl get pod oncelog-0 -o jsonpath={.status.hostIP}")
	port := s.run("kubectl get service oncelog-1-external -o jsonpath={.spec.ports[0].nodePort}")
	s.startLoadAt(workload.Brokers{net.JoinHostPort(machine, port)}, []kgo.Opt{
		fromOutside(t, s.secret("oncelog", "ca.crt"), machine), s.admin()[1],
	})
	s.settle(3)
	s.run("kubectl delete pod oncelog-2")
	s.settle(3)
	s.load.Finish(t)

	s.run("kubectl delete service oncelog-2-external")
	s.helm(upgrade + "--set external.type=NodePort")
	s.await(logOf(2), "it advertises .* but its service has")
}

func TestOutsideClientUsesALoadBalancerAndPrometheusItsLogin(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	manifests := s.run("helm template oncelog " + chartDir + " " + small + `--set replicas=1
		--set external.type=LoadBalancer --set serviceMonitor.enabled=true`)
	s.feed("kubectl apply -f -", strings.Join(slices.DeleteFunc(strings.Split(manifests, "\n---"),
		func(m string) bool { return strings.Contains(m, "kind: ServiceMonitor") }), "\n---"))
	s.await(logOf(0), "oncelog-0-external has no address yet")

	// The test plays the cloud, with an address that the machine routes to its services.
	address := s.run("kubectl get service oncelog-2-external -o jsonpath={.spec.clusterIP}")
	s.run("kubectl patch service oncelog-0-external --subresource status -p " +
		fmt.Sprintf(`{"status":{"loadBalancer":{"ingress":[{"ip":%q}]}}}`, address))
	s.run("kubectl patch service oncelog-2-external -p " +
		`{"spec":{"selector":{"statefulset.kubernetes.io/pod-name":"oncelog-0"}}}`)
	s.settle(1)
	s.startLoadAt(workload.Brokers{address + ":9094"}, []kgo.Opt{
		fromOutside(t, s.secret("oncelog", "ca.crt"), address), s.admin()[1],
	})
	s.progress()
	s.load.Finish(t)

	client := &http.Client{Transport: &http.Transport{
		TLSClientConfig: trusting(s.secret("oncelog", "ca.crt")), DisableKeepAlives: true,
	}}
	req, err := http.NewRequest(http.MethodGet, "https://"+s.domain()+":9644/metrics", nil)
	must(t, err)
	req.SetBasicAuth(string(s.secret("oncelog-metrics", "username")),
		string(s.secret("oncelog", "metrics-password")))
	resp, err := client.Do(req)
	must(t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil || !strings.Contains(string(page), "oncelog_build_info") {
		t.Errorf("%s, %v: %.200s", resp.Status, err, page)
	}

	s.feed("kubectl apply -f -", s.run("helm template oncelog "+chartDir+" "+small+
		"--set replicas=1 --set external.type=LoadBalancer"))
	s.await(logOf(0), "Removed prometheus")
}

// issue makes the secret that cert-manager would, and returns its authority.
func (s *site) issue(name string, hosts ...string) []byte {
	ca, err := tlsconfig.NewAuthority("issuer", 24*time.Hour)
	must(s.t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "oncelog"}, hosts, 24*time.Hour)
	must(s.t, err)
	s.putSecret(name, map[string][]byte{
		"ca.crt": ca.CertPEM(), "tls.crt": id.CertPEM(), "tls.key": id.KeyPEM(),
	})
	return ca.CertPEM()
}

// awaitTrust blocks until each of the pods has a certificate from an authority.
func (s *site) awaitTrust(pods int, authority []byte) {
	s.t.Helper()
	for i := range pods {
		testenv.Eventually(s.t, timeout, func() error {
			conn, err := tls.Dial("tcp", fmt.Sprintf("oncelog-%d.%s:9092", i, s.domain()),
				trusting(authority))
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
}

func TestCertificateWithoutItsAuthoritysKey(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	authority := s.issue("issued", s.domain(), "*."+s.domain())
	s.helm(upgrade + "--wait --set tls.secretName=issued")
	s.startLoad(kgo.DialTLSConfig(trusting(authority)), s.admin()[1])
	s.settle(3)
	s.load.Finish(t)
	s.load = nil

	before := s.uids()
	s.awaitTrust(3, s.issue("issued", s.domain(), "*."+s.domain()))
	s.settle(3)
	if s.uids() != before {
		t.Error("a new certificate has restarted pods")
	}
	s.helm(upgrade + "--wait")
	s.await("kubectl get secret oncelog -o yaml", "ca.crt")
	s.awaitTrust(3, s.secret("oncelog", "ca.crt"))
}

func TestOwnCertificateCanBeRolledBack(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	own := s.secret("oncelog", "ca.crt")
	s.issue("wrong", "elsewhere.example.org")
	s.helm(upgrade + "--set tls.secretName=wrong")
	s.await(logOf(2), "not ready.*clients would reject")
	s.awaitTrust(2, own)

	authority := s.issue("issued", s.domain(), "*."+s.domain())
	s.helm(upgrade + "--wait --set tls.secretName=issued")
	s.awaitTrust(3, authority)
	s.settle(3)
	s.helm("rollback oncelog 1 --wait --timeout 6m")
	s.awaitTrust(3, own)
	s.settle(3)
}

func TestSecretWithAnotherAuthorityIsNoticed(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	put := func() { s.putSecret("own", ownSecret(t)) }
	put()
	s.helm(upgrade + "--wait --set replicas=1 --set existingSecret=own")
	s.awaitTrust(1, s.secret("own", "ca.crt"))
	const text = "ca.crt of the secret lacks"
	if strings.Contains(s.run(logOf(0)), text) {
		t.Error("the right authority is reported")
	}
	put()
	s.await(logOf(0), text)
	s.await(inPod(0, "doctor --json"), text)
}

func TestRemovedUserStaysRemovedAfterPodZeroHasLostItsVolume(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const values = upgrade + "--wait --set declare.users.bob.passwordSecret.name=bob," +
		"declare.topics.orders.partitions=1"
	s.helm(values)
	s.settle(3)
	s.run(inPod(0, "user remove bob"))
	s.run(`kubectl patch secret oncelog-applied -p {"data":null}`)
	s.await("kubectl get secret oncelog-applied -o yaml", " record: ")
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "joined the cluster")
	s.settle(3)
	if log := s.run(logOf(0)); strings.Contains(log, "applied the declaration") {
		t.Errorf("the declaration was repeated:\n%s", log)
	}
	s.helm(values + ",declare.topics.orders.partitions=2")
	s.await(logOf(0), "stays removed(.|\n)*applied the declaration")
	if users := s.run(inPod(1, "user list")); strings.Contains(users, "bob") {
		t.Errorf("the user has returned:\n%s", users)
	}

	// No volume has the admin's password any more.
	s.run(`kubectl patch secret oncelog -p {"data":null}`)
	s.await("kubectl get secret oncelog -o yaml", " admin-password: ")
}

// ownSecret returns the values of an existingSecret, with a new authority.
func ownSecret(t *testing.T) map[string][]byte {
	ca, err := tlsconfig.NewAuthority("own", 24*time.Hour)
	must(t, err)
	return map[string][]byte{
		"ca.crt": ca.CertPEM(), "ca.key": ca.KeyPEM(),
		"admin-password": []byte("a-long-password-1\n"),
		"join-secret":    []byte(strings.Repeat("a-long-secret", 3) + "\r\n"),
	}
}

func TestRemovedPodZeroIsNotReadyWithADeclaration(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const values = upgrade + "--set replicas=4,declare.topics.orders.partitions=1"
	s.helm(values + " --wait")
	s.settle(4)
	s.run(inPod(1, "node remove 0 --yes"))
	s.await(logOf(0), "only node 0 applies declare")
	s.await("kubectl get statefulset oncelog", "3/4")
	s.helm(values + ",declare.topics.later.partitions=1")
	s.run("kubectl delete pod oncelog-0")
	s.await(logOf(0), "topic later(.|\n)*applied the declaration")
}

func TestFailingDeclarationUndoesNoRevocation(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const (
		values = upgrade + "--set replicas=1 "
		orders = "declare.topics.orders.settings."
	)
	s.helm(values + "--wait --set " + orders + `retention\.ms=7d,` + orders +
		`local\.retention\.ms=1d,` + orders + `remote\.storage\.enable=true ` +
		"--set-literal bucket.url=" + s.bucketWithLogin() + " --set bucket.loginSecret=s3")
	// This retention is invalid. The run leaves it out, and only the comparison after it fails.
	s.helm(values + "--reuse-values --set " + orders + `retention\.ms=12h,` +
		"declare.users.bob.passwordSecret.name=bob," +
		"declare.rights.carol[0].allow=describe,declare.rights.carol[0].resources={orders}")
	s.await(logOf(0), "user bob(.|\n)*cannot apply the declaration")
	s.run(inPod(0, "user remove bob"))
	s.run(inPod(0, "revoke carol describe orders"))
	s.await(logOf(0), "stays removed(.|\n)*grant is left out: . allow carol")
	if state := s.run(inPod(0, "export")); strings.Contains(state, "bob") ||
		strings.Contains(state, "carol") {
		t.Errorf("a further attempt has brought access back:\n%s", state)
	}
}

// Each run takes seconds. A deletion waits for the first, a revocation falls into the second, and
// SIGINT interrupts the third.
func TestInterruptedDeclarationUndoesNoRevocation(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("app", map[string][]byte{"password": []byte("a-long-password-1")})
	values := upgrade + "--set replicas=1"
	s.helm(values + " --wait")
	declare := func(prefix string) {
		for i := range 200 {
			values += fmt.Sprintf(",declare.users.%s%03d.passwordSecret.name=app", prefix, i)
		}
		values += fmt.Sprintf(",declare.rights.%s000[0].allow=describe,"+
			"declare.rights.%[1]s000[0].resources={%[1]s-topic}", prefix)
		s.helm(values)
		s.await(logOf(0), "user "+prefix+"199")
	}
	declare("first")
	s.run("kubectl delete pod oncelog-0")
	s.settle(1)
	s.await(inPod(0, "user list"), "first199")

	for _, prefix := range []string{"second", "third"} {
		declare(prefix)
		s.await(inPod(0, "export"), prefix+"-topic")
		s.run(inPod(0, fmt.Sprintf("revoke %s000 describe %[1]s-topic", prefix)))
		if prefix == "third" {
			s.feed("kubectl exec -i oncelog-0 -- bash -e", "kill -INT 1")
			s.await("kubectl get pod oncelog-0 -o yaml", "restartCount: 1")
			s.settle(1)
		} else {
			s.await(logOf(0), "second199(.|\n)*applied the declaration")
		}
		if state := s.run(inPod(0, "export")); strings.Contains(state, prefix+"-topic") {
			t.Errorf("the %s grant has returned", prefix)
		}
	}
}

// bucketWithLogin starts a bucket, puts its login into the secret s3, and returns its URL.
func (s *site) bucketWithLogin() string {
	secret := rand.Text()
	s.putSecret("s3", map[string][]byte{
		"AWS_ACCESS_KEY_ID": []byte("test"), "AWS_SECRET_ACCESS_KEY": []byte(secret),
	})
	return s.startS3(secret)
}

func TestFirstDeclarationOnAnUnknownClusterKeepsNoOtherPasswordQuietly(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const (
		values = upgrade + "--set replicas=1"
		bob    = ",declare.users.bob.passwordSecret.name=bob"
	)
	s.helm(values + ",declare.users.alice.passwordSecret.name=bob --wait")
	s.helm(values + ",declare.topics.orders.partitions=1")
	s.await(logOf(0), "topic orders(.|\n)*applied the declaration")
	s.run("kubectl delete --wait=false pvc/data-oncelog-0")
	s.run("kubectl delete pod/oncelog-0")
	s.await(logOf(0), "topic orders(.|\n)*applied the declaration")
	s.run(inPod(0, "user add bob"))
	s.helm(values + bob)
	s.await(logOf(0), "bob has another password")
	s.await("kubectl get statefulset oncelog", "0/1")
	s.helm(values + bob + ",restore.setDeclaredLogins=true,restore.acceptUntil=2999-01-01")
	s.await(logOf(0), "~ user bob(.|\n)*applied the declaration")
}

func TestEndedAccessOutlastsAChangeAndTheOnlyVolume(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const values = upgrade + "--set replicas=1,prune=true," +
		"declare.users.bob.passwordSecret.name=bob," +
		"declare.rights.bob[0].allow=describe,declare.rights.bob[0].resources={orders,pay} "
	s.helm(values + "--wait")
	s.run(inPod(0, "revoke bob describe pay"))
	s.run(inPod(0, "deny bob describe orders"))
	s.helm(values + "--set declare.topics.later.partitions=1")
	s.await(logOf(0), "topic later(.|\n)*applied the declaration")
	if state := s.run(inPod(0, "export")); strings.Contains(state, "pay") ||
		!strings.Contains(state, "deny") {
		t.Errorf("a new topic has undone a change by hand:\n%s", state)
	}
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "no declared password is set(.|\n)*applied the declaration")
	if users := s.run(inPod(0, "user list")); strings.Contains(users, "bob") {
		t.Errorf("the new cluster has a user who may have been removed:\n%s", users)
	}
	s.helm(values + "--set restore.setDeclaredLogins=true,restore.acceptUntil=2999-01-01")
	s.await(inPod(0, "export"), "pay")
	s.await(inPod(0, "user list"), "bob")
}
