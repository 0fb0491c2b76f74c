//go:build chart

package chart

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"oncelog/internal/testenv"
	"oncelog/tests/workload"
)

// Throughout, the chart's number of replicas is 1, and only Kubernetes knows of the other volumes.
func TestEmptyPodZeroFoundsNoSecondCluster(t *testing.T) {
	const first = release + "-0"
	k := startKubelet(startPlane(t))
	helm := func(line string) {
		t.Helper()
		_, err := k.helm(line)
		must(t, err)
	}
	awaitLog := func(text string, times int) {
		t.Helper()
		testenv.WaitFor(t, timeout, text,
			func() bool { return strings.Count(k.log(first), text) >= times })
	}
	helm(upgrade + "--set replicas=1")
	brokers := workload.Brokers{k.address("0", "9092")}
	admin := kadm.NewClient(brokers.NewClient(workload.AdminOf(t, k.dataDir(0))...))
	_, err := admin.CreateTopic(t.Context(), 3, -1, nil, "orders")
	admin.Close()
	must(t, err)
	k.scale(3)
	k.awaitRest(3, 9)

	// The other pods run. From here on, pod 0 loses its volume whenever it is deleted.
	k.loseVolume(0)
	k.awaitRest(3, 9)

	// The other pods do not exist, and the templates are rendered as for a first installation.
	helm("uninstall " + release + " --wait --cascade foreground")
	k.awaitPods(0)
	helm(upgrade + "--set replicas=1 --wait=false")
	awaitLog("pvc/data-oncelog-1 pod/oncelog-1 pvc/data-oncelog-2 pod/oncelog-2", 1)
	k.scale(3)
	awaitLog("joined the cluster", 2)
	k.awaitRest(3, 9)

	// Everything is lost, and the operator does what the log says.
	k.scale(1)
	k.awaitPods(1)
	before := len(k.log(first))
	must(t, k.call("DELETE "+core+"/pods/"+first, nil, nil))
	var claims [][]string
	testenv.WaitFor(t, timeout, "the step to start anew", func() bool {
		claims = regexp.MustCompile(`pvc/(\S+)`).FindAllStringSubmatch(k.log(first)[before:], 2)
		return len(claims) == 2
	})
	if n := strings.Count(k.log(first), "forming a cluster"); n != 1 {
		t.Fatalf("pod 0 has formed %d clusters", n)
	}
	for _, claim := range claims {
		must(t, k.call("DELETE "+core+"/persistentvolumeclaims/"+claim[1], nil, nil))
	}
	awaitLog("forming a cluster", 2)
}

// scale does what "kubectl scale" does.
func (k *kubelet) scale(replicas int) {
	k.t.Helper()
	path := "/apis/apps/v1/namespaces/" + namespace + "/statefulsets/" + release + "/scale"
	must(k.t, k.call("PATCH "+path, object{"spec": object{"replicas": replicas}}, nil))
}

func (k *kubelet) awaitPods(n int) {
	k.t.Helper()
	testenv.WaitFor(k.t, timeout, fmt.Sprint(n, " pods"), func() bool {
		var list struct{ Items []pod }
		return k.call("GET "+core+"/pods", nil, &list) == nil && len(list.Items) == n
	})
}
