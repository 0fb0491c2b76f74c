package main

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"oncelog/config"
	"oncelog/internal/declare"
	"oncelog/internal/enroll"
	"oncelog/internal/kubernetes"
)

func TestPodFoundsOnlyIfEveryPeerIsEmpty(t *testing.T) {
	down := errors.New("no such host")
	answers := func(all ...error) (peers []peer) {
		for i, answer := range all {
			peers = append(peers,
				peer{id: int32(i + 1), address: fmt.Sprint("p", i+1), answer: answer})
		}
		return peers
	}
	set := &claims{api: kubernetes.Client{Namespace: "ns"}, set: "log", template: "data"}
	for name, c := range map[string]struct {
		id   int32
		roll roll
		want string // the end of the outcome
	}{
		"alone":     {0, roll{}, "founds"},
		"all empty": {0, roll{peers: answers(errEmptyPod, errEmptyPod)}, "founds"},
		"not pod 0": {3, roll{peers: answers(errEmptyPod)}, "pod 0 has not formed it yet"},
		"no member": {3, roll{peers: answers(down)}, "no member answers at p1 (no such host)"},
		"a member":  {0, roll{peers: answers(down, nil, errEmptyPod)}, "joins [p2]"},
		"a member without Kubernetes": {
			0, roll{peers: answers(nil), incomplete: down}, "joins [p1]",
		},
		"unknown peers": {
			0, roll{peers: answers(errEmptyPod), incomplete: down}, "may hold one: no such host",
		},
		"two clusters": {
			0, roll{peers: []peer{{cluster: "a"}, {}, {cluster: "b"}}}, "other pods empty ones",
		},
		"one cluster": {
			0, roll{peers: []peer{{address: "p1", cluster: "a"}, {address: "p2"}}}, "joins [p1 p2]",
		},
		"a silent pod": {0, roll{peers: answers(down)}, "start them with empty volumes"},
		"silent claims": {
			0, roll{peers: answers(down, errEmptyPod, down), claims: set},
			"kubectl -n ns delete --ignore-not-found pvc/data-log-1 pod/log-1 " +
				"pvc/data-log-3 pod/log-3",
		},
		"another secret": {
			0, roll{peers: answers(down, enroll.ErrUnknown), claims: set}, "one join-secret",
		},
	} {
		members, waiting := c.roll.decide(c.id)
		got := "founds"
		if members != nil {
			got = fmt.Sprint("joins ", members)
		} else if waiting != nil {
			got = waiting.Error()
		}
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// fakeKubernetes answers for the StatefulSet "log". An empty answer stands for a refusal.
func fakeKubernetes(t *testing.T, scale, list string) *claims {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := map[string]string{
			"/apis/apps/v1/namespaces/ns/statefulsets/log/scale": scale,
			"/api/v1/namespaces/ns/persistentvolumeclaims":       list,
		}[r.URL.Path]
		if answer == "" || r.Header.Get("Authorization") != "Bearer token" {
			w.WriteHeader(http.StatusForbidden)
		}
		io.WriteString(w, answer)
	}))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	authority := &pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}
	host, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	env := map[string]string{
		"POD_NAME": "log-0", "POD_NAMESPACE": "ns", "POD_CLAIM_TEMPLATE": "data",
		"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port,
	}
	c, err := claimsOf(func(name string) string { return env[name] }, dir)
	err = errors.Join(err,
		os.WriteFile(filepath.Join(dir, "kubernetes.crt"), pem.EncodeToMemory(authority), 0o600),
		os.WriteFile(filepath.Join(dir, "kubernetes.token"), []byte("token\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// The chart's number of replicas is 2, and the service has one address.
func TestPodZeroAsksForEveryVolume(t *testing.T) {
	scale := func(n int) string { return fmt.Sprintf(`{"kind":"Scale","spec":{"replicas":%d}}`, n) }
	list := func(names ...string) string {
		for i, name := range names {
			names[i] = fmt.Sprintf(`{"metadata":{"name":%q}}`, name)
		}
		return `{"kind":"PersistentVolumeClaimList","items":[` + strings.Join(names, ",") + "]}"
	}
	const fallback = "log-1.log:1 127.0.0.9:1"
	for name, c := range map[string]struct {
		scale, list      string // both empty without the variables for Kubernetes
		want, incomplete string
	}{
		"scaled up":   {scale(3), list(), "log-1.log:1 log-2.log:1", ""},
		"scaled down": {scale(1), list("data-log-0", "data-log-4"), "log-4.log:1", ""},
		"claims of others": {
			scale(1), list("data-log-1-0", "data-log-01", "data-blog-1", "data-log-", "7"), "", "",
		},
		"no right to scale": {"", list(), fallback, "403 Forbidden"},
		"no right to list":  {scale(1), "", fallback, "403 Forbidden"},
		"not a list":        {scale(1), "{}", fallback, "no PersistentVolumeClaimList"},
		"too many":          {scale(101), list(), fallback, "more than 100"},
		"without claims":    {"", "", fallback, ""},
	} {
		pd := podNode{hosts: "log-{}.log", names: []string{"log"}}
		pd.lookup = func(context.Context, string) ([]string, error) {
			return []string{"127.0.0.9"}, nil
		}
		if c.scale+c.list != "" {
			pd.claims = fakeKubernetes(t, c.scale, c.list)
		}
		r := pd.findPeers(t.Context(), 2, "1")
		var got []string
		for _, p := range r.peers {
			got = append(got, p.address)
		}
		if !slices.Equal(got, strings.Fields(c.want)) ||
			(r.incomplete == nil) != (c.incomplete == "") ||
			!strings.Contains(fmt.Sprint(r.incomplete), c.incomplete) {
			t.Errorf("%s: got %v and %v, want %s and %q", name, got, r.incomplete, c.want,
				c.incomplete)
		}
	}
}

func TestServiceThatIsNotInDNSProvesNothing(t *testing.T) {
	missing := &net.DNSError{IsNotFound: true}
	pd := podNode{hosts: "log-{}.log", names: []string{"log"}}
	pd.lookup = func(context.Context, string) ([]string, error) { return nil, missing }
	if _, waiting := pd.findPeers(t.Context(), 1, "1").decide(0); !errors.Is(waiting, missing) {
		t.Errorf("got %v", waiting)
	}
	pd.names = nil
	if _, waiting := pd.findPeers(t.Context(), 1, "1").decide(0); waiting != nil {
		t.Errorf("with a domain that is no service: %v", waiting)
	}
}

func TestEmptyPodAnswersOnlyForItself(t *testing.T) {
	const secret = "the secret that all pods share"
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer answerEmpty(l, 2, secret)()
	address := l.Addr().String()
	r := roll{peers: []peer{
		{id: anyPod, address: address}, {id: 2, address: address}, {id: 1, address: address},
	}}
	r.ask(t.Context(), secret)
	want := []error{errEmptyPod, errEmptyPod, enroll.Refusal("pod 2 has that address now")}
	for i, p := range r.peers {
		if p.answer != want[i] {
			t.Errorf("asked for pod %d: got %v, want %v", p.id, p.answer, want[i])
		}
	}
}

func TestRestoreNamesEveryHistoryThatMayContinueItsBackup(t *testing.T) {
	var backups []listedBackup
	for hour, history := range []string{"ancestor", "original", "restored", "drill", "original"} {
		backups = append(backups,
			listedBackup{History: history, Time: time.Unix(int64(hour+1)*3600, 0)})
	}
	for chosen, want := range map[string]string{
		"original": "[drill restored]", "restored": "[drill original]",
		"of another bucket": "[ancestor drill original restored]",
	} {
		if got := fmt.Sprint(laterHistories(backups, chosen)); got != want {
			t.Errorf("%s: got %s, want %s", chosen, got, want)
		}
	}
	if laterHistories([]listedBackup{{History: "only tiers"}}, "of another bucket") == nil {
		t.Error("a history without a backup is passed over")
	}
}

func TestPodComparesItsLimitsWithThoseOfItsVolume(t *testing.T) {
	file := filepath.Join(t.TempDir(), "data.limits")
	if last := readLimits(file).Limits; last != nil {
		t.Fatalf("an empty volume has the limits %v", last)
	}
	forever := declare.Limits{"log.retention.hours": "-1"}
	for name, c := range map[string]struct {
		last, next, shared declare.Limits
		refused            bool
	}{
		"dropped":       {forever, nil, nil, true},
		"below default": {declare.Limits{}, declare.Limits{"log.retention.ms": "1"}, nil, true},
		"raised":        {declare.Limits{}, forever, nil, false},
		"another unit":  {forever, declare.Limits{"log.retention.ms": "-1"}, nil, false},
		"now shared":    {forever, nil, declare.Limits{"log.retention.ms": "-1"}, false},
		"unknown":       {declare.Limits{"log.retention.ms": "soon"}, nil, nil, true},
	} {
		if err := noteLimits(file, limitsRecord{Pod: "uid", Limits: c.last}); err != nil {
			t.Fatal(err)
		}
		last := readLimits(file).Limits
		if err := compareLimits(last, c.next, c.shared); last == nil || c.refused != (err != nil) {
			t.Errorf("%s: the record is %v, and the result %v", name, last, err)
		}
	}
}

func TestNoVariableMovesThePodsData(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	const settings = "node.id=0\nlog.dirs=/data\nnum.partitions=${env:PARTS}\n" +
		"config.providers=env\n" +
		"config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	for variable, refused := range map[string]bool{
		"KAFKA_LOG_DIRS=/other": true, "KAFKA_CFG_METADATA_LOG_DIR=/other": true,
		"KAFKA_LOG_DIRS=/${env:PARTS}": true,
		"KAFKA_LOG_DIR=/ignored":       false, "KAFKA_NUM_IO_THREADS=1": false,
	} {
		env := []string{"PARTS=3", variable}
		cfg, _, err := config.Load(config.LoadOptions{File: file, Env: env})
		if err != nil {
			t.Fatal(err)
		}
		if err := checkVariables(file, cfg); (err != nil) != refused {
			t.Errorf("%s: %v", variable, err)
		}
	}
}

func TestOnlyAReadableBackupShowsThatAHistoryIsUnused(t *testing.T) {
	now := time.Now()
	got := usedHistories([]listedBackup{
		{History: "empty", Time: now}, {History: "used", Time: now, Topics: 1},
		{History: "damaged", Time: now, Damage: []string{"short"}}, {History: "bare"},
		{History: "accepted"},
	}, []string{"accepted"})
	if want := []string{"bare", "damaged", "used"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
