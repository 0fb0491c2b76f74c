//go:build chart

package chart

import (
	"bytes"
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/testenv"
)

var earlierChart = flag.String("earlier-chart", "", "the `DIR` with the chart of v0.5.0")

const retention = ` --set settings.log\.retention\.hours=`

func TestUpdateWaitsForAPodThatIsDown(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.startLoad(s.admin()...)
	s.settle(3)
	s.await(inPod(1, "health"), "^ready")
	s.await(inPod(1, "user add alice --format librdkafka"),
		"^bootstrap.servers="+s.domain()+":9092\n(.|\n)*ssl.ca.location=ca.crt\n")

	s.run("kubectl set image pod/oncelog-0 oncelog=oncelog:missing")
	s.await(inPod(1, "cluster"), "exit status 1")
	s.helm(upgrade + retention + "480")
	s.await(logOf(2), "keeps serving.*node 0 is down")
	s.run("kubectl delete statefulset oncelog --cascade=orphan")
	s.helm(upgrade + retention + "480")
	s.await(logOf(2), "keeps serving.*node 0 is down")
	s.wantNodesUp(1, 2)
	s.run("kubectl delete pod oncelog-0")
	// The new StatefulSet has not adopted a pod that was being deleted, and so misses its end.
	s.await("kubectl get pod oncelog-2 -o jsonpath={.metadata.deletionTimestamp}", "NotFound|^$")
	s.run("kubectl annotate statefulset oncelog looked=again")
	s.settle(3)

	s.run("kubectl delete --wait=false pods -l app.kubernetes.io/name=oncelog")
	s.settle(3)
	s.load.Finish(t)
}

func TestBadReleaseLeavesThePodsRunning(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.startLoad(s.admin()...)
	s.settle(3)
	s.refused("helm "+upgrade+retention+"2d", `log.retention.hours must be a whole number`)

	// Only the broker knows this limit.
	s.helm(upgrade + `--set settings.min\.insync\.replicas=0`)
	s.await(logOf(2), "would refuse its settings.*min.insync.replicas")
	must(t, s.evict(2)) // It is being deleted already.
	s.run("kubectl delete --wait=false pod oncelog-0")
	s.await(logOf(0), "would refuse its settings")
	s.wantNodesUp(0, 3)
	s.run(inPod(1, "cluster"))
	s.helm("rollback oncelog --wait --timeout 4m")
	s.settle(3)

	s.helm(upgrade + "--set image.tag=missing")
	s.await("kubectl get pod oncelog-2", "Image")
	s.wantNodesUp(0, 2)
	s.helm("rollback oncelog --wait --timeout 4m")
	s.settle(3)
	s.load.Finish(t)
}

func TestAppliedTemplatesNeedNoHookAndChangeNoSecret(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	apply := func(flags, values string) string {
		t.Helper()
		return s.feed("kubectl apply -f -",
			s.feed("helm template oncelog "+chartDir+" -f - "+small+flags, values))
	}
	const values = `
podSecurityContext: {runAsUser: 1234, runAsGroup: null, fsGroup: 1234}
declare:
  topics:
    orders: {partitions: 2, settings: {retention.ms: 604800000}}
  users:
    alice: {passwordSecret: {name: alice}}
  rights:
    alice: [{allow: "read,write", resources: [orders]}]
`
	s.run("kubectl create secret generic alice --from-literal password=a-long-password-1")
	apply("", values)
	s.await(logOf(0), "applied the declaration")
	s.startLoad(s.admin()...)
	s.settle(3)
	alice := s.brokers().NewClient(s.admin()[0], login("alice", []byte("a-long-password-1")))
	defer alice.Close()
	must(t, produce(t, alice, "orders", "first"))

	const state = "kubectl get secrets -o jsonpath={.items[*].metadata.resourceVersion}"
	before := s.run(state) + s.uids()
	apply("", values)
	if after := s.run(state) + s.uids(); after != before {
		t.Errorf("a second run has changed %s to %s", before, after)
	}
	apply("--set replicas=4 --set declare.topics.orders.partitions=3", values)
	s.settle(4)
	s.await(inPod(0, "export"), `orders:\s+partitions: 3`)
	apply("--set declare.topics.orders.partitions=3", values)
	s.settle(3)

	// The pods fill a secret again that somebody has deleted.
	authority := s.secret("oncelog", "ca.crt")
	s.run("kubectl delete secret oncelog")
	apply("--set declare.topics.orders.partitions=3", values)
	s.await("kubectl get secret oncelog -o yaml", "admin-password(.|\n)*ca.crt(.|\n)*join-secret")
	if !bytes.Equal(authority, s.secret("oncelog", "ca.crt")) {
		t.Error("the authority has changed")
	}
	s.load.Finish(t)
}

func TestDeclarationFollowsOnlyAnAcceptedRelease(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-1")})
	const (
		base = upgrade + "--set replicas=1 --set prune=true " +
			"--set declare.users.bob.passwordSecret.name=bob "
		keep = `--set declare.topics.orders.settings.retention\.ms=`
	)
	s.helm(base + keep + "7d --set declare.topics.audit.partitions=1 --wait")
	s.run(inPod(0, "topic describe audit"))
	s.refused("helm "+base+keep+"1h --set storage.size=30Gi", "Forbidden")
	s.await("kubectl get configmap oncelog-release -o yaml", `"1h"`)
	s.run("kubectl delete pod oncelog-0")
	s.settle(1)
	s.await(inPod(0, "export"), "retention.ms: 7d")
	s.await(logOf(0), "new passwords are not applied.*roll it back")

	s.helm(base + keep + "soon")
	s.await(logOf(0), "cannot apply the declaration.*retention.ms")
	s.await("kubectl get statefulset oncelog", "0/1")
	s.helm(base + keep + "3d --set acceptDeletionUntil=2020-01-01")
	s.await(logOf(0), "left out: ~ topic orders: retention.ms.*3d")
	for _, value := range []string{"3d --set acceptDeletionUntil=2999-01-01", "7d"} {
		s.helm(base + keep + value)
		s.await(inPod(0, "export"), "audit:(.|\n)*retention.ms: "+value[:2])
	}
	s.settle(1)
	s.run(inPod(0, "topic set orders retention.ms=30d"))
	s.putSecret("bob", map[string][]byte{"password": []byte("a-long-password-2")})
	s.await(logOf(0), "~ user bob(.|\n)*applied the declaration")
	s.await(inPod(0, "export"), "retention.ms: 30d")

	// Neither another release nor the loss of its record makes pod 0 shorten that retention.
	const leftOut = "left out: ~ topic orders: retention.ms.*30d(.|\n)*applied the declaration"
	s.helm(base + keep + "7d --set declare.topics.later.partitions=1")
	s.await(logOf(0), leftOut)
	s.run(inPod(0, "config unset pod.declaration.serial"))
	s.run("kubectl delete pod oncelog-0")
	s.await(logOf(0), leftOut)
	s.await(inPod(0, "export"), "retention.ms: 30d")

	// A consent is only for what was left out, and no other value repeats the declaration.
	s.run(inPod(0, "user remove bob"))
	s.helm(base + keep + "7d --set declare.topics.later.partitions=1 " +
		"--set acceptDeletionUntil=2999-01-01")
	s.await(inPod(0, "export"), "retention.ms: 7d")
	s.helm(base + keep + "7d --set declare.topics.last.partitions=1")
	s.await(logOf(0), "topic last(.|\n)*applied the declaration")
	if users := s.run(inPod(0, "user list")); strings.Contains(users, "bob") {
		t.Errorf("the consent or a new topic has brought a user back:\n%s", users)
	}
	s.run("kubectl delete secret bob")
	s.await(logOf(0), "a password is missing.*secret bob")
	s.helm(base + keep + "7d --set declare.topics.despite.partitions=1")
	s.await(logOf(0), "topic despite(.|\n)*applied the declaration")
}

func TestRollbackToTheEarlierChart(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		"--set replicas=1 " + small + retention + "2160")
	s.refused("helm "+upgrade+"--set replicas=1,acceptDeletionUntil=2020-01-01",
		"earlier chart has the retention")
	s.run(inPod(0, "topic create orders"))
	s.feed(inPod(0, "produce orders"), "first\n")
	s.helm("upgrade oncelog " + chartDir + " --reuse-values --wait --set image.tag=latest")
	// The earlier chart's hook tries once, and DNS may still have the address of the last pod.
	address := s.run("kubectl get pod oncelog-0 -o jsonpath={.status.podIP}")
	testenv.WaitFor(t, timeout, "the service has the new address", func() bool {
		found, _ := net.LookupHost(s.domain())
		return slices.Equal(found, []string{address})
	})
	s.helm("rollback oncelog --wait --timeout 4m")
	s.await(inPod(0, "consume orders"), "^first\n$")

	// The earlier release may since have kept more than the volume's record or that revision says.
	s.helm("rollback oncelog 2")
	s.await(logOf(0), "does not start.*no record of its retention")
}

func TestVolumeOfTheUninstalledEarlierChartNeedsConsent(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const same = "--set replicas=1 " + retention + "2160"
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		small + same)
	s.run(inPod(0, "topic create orders"))
	s.feed(inPod(0, "produce orders"), "first\n")
	s.uninstall()
	s.helm(upgrade + same + " --set acceptDeletionUntil=2020-01-01")
	s.await(logOf(0), "does not start.*no record of its retention")
	s.helm(upgrade + same + " --wait --set acceptDeletionUntil=2999-01-01")
	s.await(inPod(0, "consume orders"), "^first\n$")
}

func TestRetentionOfTheEarlierChartOutlastsAFailedUpgrade(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const same = "--set replicas=1 " + retention + "2160"
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		small + same)
	// Kubernetes refuses the size, but has accepted the ConfigMap.
	s.refused("helm upgrade oncelog "+*earlierChart+" --set image.tag=v0.5.0 "+small+
		"--set replicas=1,storage.size=3Gi", "Forbidden")
	s.refused("helm "+upgrade+"--set replicas=1", "unknown. This release has the default retention")
	s.helm("upgrade oncelog " + *earlierChart + " --set image.tag=v0.5.0 " + small + same)
	s.helm(upgrade + same + " --set image.tag=missing")
	s.await("kubectl get pod oncelog-0", "Image")
	s.helm(upgrade + "--set replicas=1")
	s.await(logOf(0), "does not start.*log.retention.ms would delete records")
	s.helm(upgrade + same + " --wait")
}

func TestConsentDoesNotVouchForTheEarlierConfigMap(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const same = "--set replicas=1 " + retention + "2160"
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		small + same)
	s.refused("helm upgrade oncelog "+*earlierChart+" --set image.tag=v0.5.0 "+small+
		"--set replicas=1,storage.size=3Gi", "Forbidden")
	s.helm(upgrade + same + " --set image.tag=missing,acceptDeletionUntil=2999-01-01")
	s.await("kubectl get pod oncelog-0", "Image")
	s.helm(upgrade + "--set replicas=1")
	s.await(logOf(0), "does not start.*no record of its retention")
}

func TestEarlierPodsThatWereChangedByHand(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		small + "--set replicas=1")
	s.run("kubectl set env statefulset/oncelog KAFKA_LOG_RETENTION_HOURS=-1")
	s.run("kubectl rollout status statefulset/oncelog --timeout 4m")
	s.refused("helm "+upgrade+"--set replicas=1", "retention in use is unknown")

	// As on a machine that has died, the container is ready and the pod is not.
	s.run(`kubectl patch statefulset oncelog -p ` +
		`{"spec":{"template":{"spec":{"readinessGates":[{"conditionType":"never"}]}}}}`)
	s.await("kubectl get pod oncelog-0 -o "+
		"jsonpath={.spec.readinessGates}{.status.containerStatuses[0].ready}", "never.*true")
	s.refused("helm "+upgrade+"--set replicas=1,acceptDeletionUntil=2999-01-01",
		"would not wait for one that is down")
}

func TestOrphansOfTheEarlierChartAreProtected(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		small)
	s.run("kubectl delete statefulset oncelog --cascade=orphan")
	s.refused("helm "+upgrade+"--set replicas=1", "keep replicas=3")
	s.helm("uninstall oncelog --cascade orphan")
	s.refused("helm "+upgrade+"--set replicas=1", "keep replicas=3")
	s.run("kubectl delete pod oncelog-2")
	s.refused("helm "+upgrade, "would not wait for one that is down")
	s.refused("helm "+upgrade+"--set replicas=2", "keep replicas=3")
}

func TestUpgradeFromTheEarlierChart(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm("install oncelog " + *earlierChart + " --wait --timeout 4m --set image.tag=v0.5.0 " +
		small)
	s.startLoad(s.admin()...)
	s.settle(3)
	secret := s.run("kubectl get secret oncelog -o jsonpath={.data.ca\\.key}{.data.join-secret}")
	const reuse = "upgrade oncelog " + chartDir + " --reuse-values --wait --timeout 6m "
	s.refused("helm "+reuse+"--set image.tag=latest,replicas=1", "keep replicas=3")
	s.helm(reuse + "--set image.tag=missing --wait=false")
	s.await("kubectl get pod oncelog-2", "Image")
	s.refused("helm "+reuse+"--set image.tag=latest,replicas=1", "keep replicas=3")
	s.helm(reuse + "--set image.tag=latest")
	s.settle(3)
	s.helm(reuse + "--set replicas=4")
	s.settle(4)
	s.helm("rollback oncelog --wait --timeout 4m")
	s.settle(3)
	now := s.run("kubectl get secret oncelog -o jsonpath={.data.ca\\.key}{.data.join-secret}")
	if now != secret {
		t.Error("the secret has changed")
	}
	if strings.Contains(s.run("helm get manifest oncelog"), "deleted.topic.retention.ms") {
		t.Error("an upgrade has begun to keep deleted topics")
	}
	grace := s.run("kubectl get pod oncelog-0 -o jsonpath={.spec.terminationGracePeriodSeconds}")
	if grace != "31536120" {
		t.Errorf("a pod that is needed stops after %s s", grace)
	}
	s.load.Finish(t)
}

func TestOrphansThatAreDeletedStopFromTheFirstOn(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.settle(3)
	s.run("kubectl delete statefulset oncelog --cascade=orphan")
	s.run("kubectl delete --wait=false pod oncelog-2 oncelog-0")
	s.await(logOf(2), "keeps serving.*no StatefulSet would replace")
	s.helm(upgrade)
	s.awaitReplaced(0, 2)
	s.settle(3)
}

// awaitReplaced returns once none of the pods is being deleted. The StatefulSet is not told of the
// end of another's pod, and looks ever more rarely.
func (s *site) awaitReplaced(numbers ...int) {
	for _, number := range numbers {
		testenv.Eventually(s.t, timeout, func() error {
			s.run("kubectl annotate --overwrite statefulset oncelog looked=" + rand.Text())
			out, err := s.try(fmt.Sprint("kubectl get -o jsonpath={.metadata.deletionTimestamp} ",
				"pod/oncelog-", number), "")
			if out != "" && err == nil {
				err = fmt.Errorf("pod %d is being deleted since %s", number, out)
			}
			return err
		})
	}
}

func TestForcedReplacementOfAStuckReleaseStopsNoFurtherPod(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.settle(3)
	s.startLoad(s.admin()...)
	s.helm(upgrade + "--set image.tag=missing")
	s.await("kubectl get pod oncelog-2", "ErrImage|ImagePull")
	s.feed("kubectl replace --force -f -", s.run("kubectl get statefulset oncelog -o yaml"))
	s.await(logOf(0), "keeps serving.*node 2 is down, and the new StatefulSet")
	s.await(logOf(1), "keeps serving.*replaces oncelog-0 first")
	s.load.Finish(t)
}

func TestStatefulSetThatIsReplacedByForceStopsOnePodAtATime(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.settle(3)
	manifest := s.run("kubectl get statefulset oncelog -o yaml")
	s.startLoad(s.admin()...)
	s.feed("kubectl replace --force -f -", manifest)
	s.await("kubectl logs -l statefulset.kubernetes.io/pod-name --tail=-1",
		"keeps serving.*(is down|restarts first|out of sync|replaces oncelog-0 first)")
	s.awaitReplaced(0, 1, 2)
	s.settle(3)
	s.load.Finish(t)
}

func TestShorterRetentionWaitsForConsent(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const base = upgrade + "--set replicas=1 "
	s.helm(base + `--wait --set settings.log\.retention\.hours=2160`)
	s.helm(base)
	s.await(logOf(0), "keeps serving.*log.retention.ms would delete records")
	s.helm(base + "--wait --set acceptDeletionUntil=2999-01-01")
	s.await(inPod(0, "config get log.retention.hours"), "168")
}

func TestPodThatStartsChecksItsRetention(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const (
		base    = upgrade + "--set replicas=1 "
		forever = "--set env[0].name=KAFKA_LOG_RETENTION_HOURS --set-string env[0].value=-1 "
		refusal = ".*log.retention.ms would delete records"
	)
	s.helm(base + forever + "--wait")
	s.helm(base) // The pod that stops cannot judge the variables of the next one.
	s.await(logOf(0), "does not start"+refusal)
	s.helm("rollback oncelog --wait --timeout 4m")

	// A new pod has no predecessor, and must not join.
	s.run("kubectl patch statefulset oncelog -p " +
		`{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}`)
	s.run("kubectl set env statefulset/oncelog KAFKA_LOG_RETENTION_HOURS-")
	s.run("kubectl scale statefulset oncelog --replicas 2")
	s.await(logOf(1), "waiting for the cluster"+refusal)
	s.await(inPod(0, "cluster"), "1 node")
	s.run("kubectl annotate --overwrite statefulset oncelog " +
		"oncelog/accept-deletion-until=2999-01-01")
	s.await(inPod(0, "cluster"), "2 nodes")

	// The volume of pod 1 has only ever had the short retention, but pod 0 still keeps more.
	s.await("kubectl exec oncelog-1 -- bash -c :</var/lib/oncelog/data.limits", "^$")
	s.run("kubectl annotate statefulset oncelog oncelog/accept-deletion-until-")
	s.run("kubectl delete pod oncelog-1 --grace-period=10")
	s.await(logOf(1), "does not start"+refusal)
}

func TestConsentLeavesLaterChangesByHandAlone(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const base = upgrade + "--set replicas=1 " +
		`--set declare.topics.a.settings.retention\.ms=%[1]s ` +
		`--set declare.topics.b.settings.retention\.ms=%[1]s `
	s.helm(fmt.Sprintf(base, "30d") + "--wait")
	s.helm(fmt.Sprintf(base, "7d"))
	s.await(logOf(0), "left out: ~ topic b(.|\n)*applied the declaration")
	s.run(inPod(0, "topic set a retention.ms=90d"))
	s.helm(fmt.Sprintf(base, "7d") + "--set acceptDeletionUntil=2999-01-01")
	s.await(logOf(0), "the consent applies nothing.*topic=a setting=retention.ms")
	s.await(inPod(0, "export"), `a:(.|\n)*retention.ms: 90d(.|\n)*b:(.|\n)*retention.ms: 30d`)

	// The log's advice is a consent together with a change.
	s.helm(fmt.Sprintf(base, "8d") + "--set acceptDeletionUntil=2999-01-01")
	s.await(inPod(0, "export"), `a:(.|\n)*retention.ms: 8d(.|\n)*b:(.|\n)*retention.ms: 8d`)
}

func TestFormerSuperUserIsPrunedAndNothingElse(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	const base = upgrade + "--wait --set replicas=1,prune=true " +
		"--set declare.rights.alice[0].allow=read,declare.rights.alice[0].resources[0]=orders "
	s.helm(base + `--set settings.super\.users=User:bob`)
	s.run(inPod(0, "allow bob read wages"))
	s.run(inPod(0, "deny alice read orders"))
	s.helm(base)
	s.await(logOf(0), "- allow bob read wages(.|\n)*applied the declaration")
	s.await(inPod(0, "export"), "deny")
}
