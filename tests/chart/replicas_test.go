//go:build chart

package chart

import (
	"fmt"
	"strings"
	"testing"
)

func TestReplicasIsAllThatOneChanges(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait --set replicas=1")
	s.startLoad(s.admin()...)
	s.settle(1)
	for _, n := range []int{3, 5, 3} {
		s.helm(upgrade + fmt.Sprint("--wait --set replicas=", n))
		s.settle(n)
	}
	if n := strings.Count(s.run(logOf(0)), "msg=ready"); n != 1 {
		t.Errorf("pod 0 has started %d times", n)
	}
	s.await("helm get manifest oncelog", "deleted.topic.retention.ms=86400000")

	// Pod 3 finds the volume of a removed node. A failed upgrade then removes no node.
	s.helm(upgrade + "--wait --set replicas=4")
	s.settle(4)
	before := s.uids()
	s.refused("helm "+upgrade+"--set replicas=3 --set storage.size=30Gi", "Forbidden")
	s.settle(4)
	if after := s.uids(); after != before {
		t.Errorf("a failed upgrade has changed the pods from %s to %s", before, after)
	}
	s.run("kubectl scale statefulset oncelog --replicas 3")
	s.settle(3)
	s.load.Finish(t)
}

func TestRefusedScaleDownKeepsEveryNode(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait --set replicas=1")
	s.startLoad(s.admin()...)
	s.helm(upgrade + "--wait --set replicas=3")
	s.settle(3)
	s.refused("helm rollback oncelog --wait --timeout 20s", "")
	s.await(logOf(1), "cannot be removed.*3 replicas")
	s.await(logOf(2), "cannot be removed.*3 replicas")
	s.wantNodesUp(0, 3)

	// The release is not blocked, and the two pods restart one after the other.
	s.helm(upgrade + "--wait --set replicas=3")
	s.settle(3)
	s.load.Finish(t)
}

func TestEmptyPodZeroFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait --set replicas=1")
	s.startLoad(s.admin()...)
	s.run("kubectl scale statefulset oncelog --replicas 3")
	s.settle(3)
	s.run("kubectl delete --wait=false pvc/data-oncelog-0")
	must(t, s.evict(0))
	if err := s.evict(1); err == nil || !strings.Contains(err.Error(), "budget") {
		t.Errorf("the eviction of a second pod: %v", err)
	}
	s.await(logOf(0), "waiting for the cluster|joined the cluster")
	s.settle(3)
	s.await(logOf(0), "joined the cluster")
	s.load.Finish(t)

	// The other pods do not exist, and the templates are rendered as for a first installation.
	s.uninstall()
	s.run("kubectl delete pvc/data-oncelog-0")
	s.helm(upgrade + "--set replicas=1")
	const others = "pvc/data-oncelog-1 pod/oncelog-1 pvc/data-oncelog-2 pod/oncelog-2"
	s.await(logOf(0), others)
	s.run("kubectl delete --ignore-not-found " + others)
	s.await(logOf(0), "forming a cluster")
}

func TestNodesWithoutPodsMakeNoPodReady(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait") // These become the voters.
	s.settle(3)
	s.helm(upgrade + "--wait --set replicas=5")
	s.startLoad(s.admin()...)
	s.settle(5)
	want := s.load.Finish(t)
	s.uninstall()
	s.helm(upgrade)
	for pod := range 3 {
		s.await(logOf(pod), "no pod for nodes 3,4: set replicas to 5")
	}
	s.await("kubectl get pdb oncelog -o jsonpath={.status.currentHealthy}", "^0$")
	if err := s.evict(2); err == nil {
		t.Error("a pod can be evicted")
	}
	s.helm(upgrade + "--wait --set replicas=5")
	if got := s.load.Read(t); !got.Equal(want) {
		t.Error("the topics have changed")
	}
}

func TestPodWithoutRightsWaitsUntilItIsInterrupted(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.startLoad(s.admin()...)
	s.settle(3)
	s.run("kubectl delete rolebinding oncelog")
	s.run("kubectl scale statefulset oncelog --replicas 2")
	s.await(logOf(2), "Kubernetes does not say")
	s.wantNodesUp(0, 3)
	s.feed("kubectl exec -i oncelog-2 -- bash", "kill -INT 1")
	s.await("kubectl get pod oncelog-2", "NotFound")
	s.helm(upgrade + "--wait --force-conflicts")
	s.settle(3)
	s.load.Finish(t)
}

func TestVolumeFromBeforeTheClusterGrewDoesNotServe(t *testing.T) {
	for _, nodes := range []int{1, 2} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) { testVolumeFromBeforeGrowth(t, nodes) })
	}
}

func testVolumeFromBeforeGrowth(t *testing.T, nodes int) {
	t.Parallel()
	s := newSite(t)
	replicas := fmt.Sprint("--set replicas=", nodes)
	s.helm(upgrade + "--wait " + replicas)
	shell := func(script string) { s.feed("kubectl exec -i oncelog-0 -- bash -e", script) }
	shell("cd /var/lib/oncelog; cp -a data earlier; cp data.alone earlier.alone")
	s.helm(upgrade + "--wait")
	s.settle(3)
	shell("cd /var/lib/oncelog; mv data later; mv earlier data; mv earlier.alone data.alone")
	s.uninstall()
	s.helm(upgrade + replicas)
	s.await(logOf(0), fmt.Sprint("may have a later state.*pvc/data-oncelog-", nodes))
	s.helm(upgrade)
	s.await("kubectl logs --previous oncelog-0",
		fmt.Sprintf("when the cluster had %d node.*pvc/data-oncelog-0", nodes))
	s.run("kubectl delete --wait=false pvc/data-oncelog-0 pod/oncelog-0")
	s.await(logOf(0), "joined the cluster")
	s.settle(3)
}

func TestUndoneScaleDownKeepsAllItsNodes(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait --set replicas=5")
	s.startLoad(s.admin()...)
	s.settle(5)
	s.run("kubectl scale statefulset oncelog --replicas 3")
	s.await(logOf(3), "keeps serving|NotFound")
	s.run("kubectl scale statefulset oncelog --replicas 5")
	s.settle(5)
	s.load.Finish(t)
}

func TestPodWithTheOnlyCopyWaitsForNewReplicas(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait --set replicas=1")
	s.startLoad(s.admin()...)
	s.progress()
	s.run(inPod(0, "config set balancer.enable=false"))
	s.helm(upgrade + "--wait")
	s.run(inPod(0, "cluster add-voter 1"))
	s.run(inPod(0, "cluster add-voter 2"))
	s.run("kubectl delete --wait=false pod oncelog-0")
	s.await(logOf(0), "partitions need its copy")
	s.run(inPod(1, "config set balancer.enable=true"))
	s.settle(3)
	s.load.Finish(t)
}

func TestPodWaitsForTheThirdReplicaOfAPartitionThatNeedsTwo(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.helm(upgrade + "--wait")
	s.settle(3)
	s.run(inPod(0, "config set balancer.enable=false"))
	s.run(inPod(0, "topic create pair -p 3 --replication-factor 2"))
	s.run("kubectl delete --wait=false pod oncelog-1")
	s.await(logOf(1), "partitions need its copy")
	s.run(inPod(0, "config set balancer.enable=true"))
	s.await(inPod(0, "topic describe pair --json"), `"replicas": ?\[\s*\d,\s*\d,\s*\d`)
	s.settle(3)
}
