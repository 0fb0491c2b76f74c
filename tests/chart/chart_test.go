//go:build chart

package chart

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/testenv"
	"oncelog/protocol/report"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const upgrade = "upgrade --install " + release + ` ../../packaging/chart --wait --timeout 2m
	--set settings.offsets\.topic\.num\.partitions=3
	--set settings.transaction\.state\.log\.num\.partitions=3
	--set settings.group\.initial\.rebalance\.delay\.ms=0
	--set settings.balancer\.max\.disk\.percent=100 `

func (k *kubelet) dataDir(number int) string {
	return filepath.Join(k.volume(fmt.Sprintf("data-%s-%d", release, number)), "data")
}

// awaitRest blocks until the cluster has exactly the pods' nodes, and each has replicas in sync.
func (k *kubelet) awaitRest(nodes, replicas int) {
	k.t.Helper()
	testenv.Eventually(k.t, timeout, func() error {
		out, err := exec.Command(brokertest.Binary(k.t), "cluster", "balance", "--json",
			"-b", k.address("0", "9092"),
			"--command-config", filepath.Join(k.dataDir(0), "secure", "admin.properties"),
		).CombinedOutput()
		var m report.Management
		err = errors.Join(err, json.Unmarshal(out, &m))
		total := 0
		voters := 0
		for i, n := range m.Nodes {
			if int(n.ID) == i && n.Up && n.Lagging == 0 && n.Replicas > 0 {
				total += n.Replicas
			}
			if n.Voter {
				voters++
			}
		}
		if err != nil || len(m.Nodes) != nodes || total != replicas || voters != min(nodes, 3) ||
			m.Planned+m.Moving > 0 {
			return fmt.Errorf("want %d nodes with %d replicas: %v: %s", nodes, replicas, err, out)
		}
		return nil
	})
}

func TestReplicasIsAllThatOneChanges(t *testing.T) {
	const partitions = 3*workload.Partitions + 2*3
	k := startKubelet(startPlane(t))
	helm := func(line string) {
		t.Helper()
		_, err := k.helm(line)
		must(t, err)
	}
	helm("lint --strict ../../packaging/chart")
	helm(upgrade + "--set replicas=1")

	// The name of the service leads to pod 0.
	brokers := workload.Brokers{k.address("0", "9092")}
	login := workload.AdminOf(t, k.dataDir(0))
	load := workload.New(t.Context(), workload.Options{
		Brokers: brokers, Login: login, Strict: true, Timeout: time.Minute,
		SessionTimeout: 6 * time.Second, Pause: 30 * time.Millisecond,
	})
	admin := kadm.NewClient(brokers.NewClient(login...))
	defer admin.Close()
	created, err := admin.CreateTopics(t.Context(), workload.Partitions, -1, nil, load.Topics()...)
	must(t, errors.Join(err, created.Error()))
	load.Start()
	defer load.Close()
	settle := func(nodes int) {
		t.Helper()
		k.awaitRest(nodes, min(nodes, 3)*partitions)
		stalled := load.Progress()
		testenv.WaitFor(t, timeout, "progress", func() bool { return len(stalled()) == 0 })
		t.Logf("%d nodes: longest pause %v", nodes, load.LongestPause().Round(time.Millisecond))
	}
	settle(1)
	for _, n := range []int{3, 5, 3} {
		helm(upgrade + fmt.Sprint("--set replicas=", n))
		settle(n)
	}
	manifest, err := k.helm("get manifest " + release)
	if err != nil || !strings.Contains(manifest, "deleted.topic.retention.ms=86400000") {
		t.Errorf("an upgrade has dropped the setting of a new installation: %v\n%s", err, manifest)
	}
	if n := strings.Count(k.log(release+"-0"), "msg=ready"); n != 1 {
		t.Errorf("pod 0 has started %d times", n)
	}
	if _, err := k.helm(upgrade + "--set replicas=2"); err == nil ||
		!strings.Contains(k.log(release+"-drain"), "3 replicas") {
		t.Fatalf("a scale-down below the replicas of a topic: %v", err)
	}
	settle(3)

	k.mu.Lock()
	k.least = len(k.ready)
	k.mu.Unlock()
	const setting = `--set settings.log\.retention\.ms=864000000 `
	helm(upgrade + setting + "--set replicas=3")
	settle(3)
	k.mu.Lock()
	least := k.least
	k.mu.Unlock()
	if n := strings.Count(k.log(release+"-0"), "msg=ready"); n != 2 || least != 2 {
		t.Errorf("a rolling update has left %d pods ready, and pod 0 has started %d times", least,
			n)
	}

	// Pod 3 finds the volume of a removed node, and pod 0 an empty one.
	helm(upgrade + setting + "--set replicas=4")
	settle(4)
	helm("rollback " + release + " --wait --timeout 2m")
	settle(3)
	k.loseVolume(0)
	settle(3)
	load.Finish(t)
}

// loseVolume evicts a pod, whose successor gets an empty volume.
func (k *kubelet) loseVolume(number int) {
	name := fmt.Sprint(release, "-", number)
	k.wipe.Store(&name)
	evict := func(name string) error {
		return k.call("POST "+core+"/pods/"+name+"/eviction",
			object{"kind": "Eviction", "apiVersion": "policy/v1", "metadata": object{"name": name}},
			nil)
	}
	testenv.Eventually(k.t, timeout, func() error { return evict(name) })
	if err := evict(release + "-1"); err == nil || !strings.Contains(err.Error(), "budget") {
		k.t.Errorf("the eviction of a second pod: %v", err)
	}
	testenv.WaitFor(k.t, timeout, "the pod joins anew",
		func() bool { return strings.Contains(k.log(name), "joined the cluster") })
}
