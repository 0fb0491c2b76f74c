//go:build chart

package chart

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/security/tlsconfig"
	"oncelog/tests/brokertest"
)

const timeout = 2 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// insecure checks no certificate, like the kubelet's probes.
var insecure = &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
	TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
}}

// A plane is a Kubernetes control plane on loopback.
type plane struct {
	t               *testing.T
	dir, url, token string
}

func freePort(t *testing.T) string {
	_, port, _ := net.SplitHostPort(brokertest.FreeAddr(t))
	return port
}

func startPlane(t *testing.T) *plane {
	port := freePort(t)
	p := &plane{t, t.TempDir(), "https://127.0.0.1:" + port, rand.Text()}
	ca, err := tlsconfig.NewAuthority("plane", time.Hour)
	must(t, err)
	id, err := ca.Issue(pkix.Name{CommonName: "api"}, []string{"127.0.0.1"}, time.Hour)
	must(t, err)
	for name, text := range map[string]string{
		"ca": string(ca.CertPEM()), "cert": string(id.CertPEM()), "key": string(id.KeyPEM()),
		"tokens": p.token + ",admin,1,system:masters",
		"config": fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c,
			clusters: [{name: c, cluster: {server: %q, certificate-authority: ca}}],
			users: [{name: c, user: {token: %q}}],
			contexts: [{name: c, context: {cluster: c, user: c}}]}`, p.url, p.token),
	} {
		must(t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600))
	}
	etcd := "http://" + brokertest.FreeAddr(t)
	p.start("etcd --data-dir=etcd --listen-peer-urls=http://" + brokertest.FreeAddr(t) +
		" --listen-client-urls=" + etcd + " --advertise-client-urls=" + etcd)
	p.start(`kube-apiserver --bind-address=127.0.0.1 --advertise-address=127.0.0.1
		--endpoint-reconciler-type=none --tls-cert-file=cert --tls-private-key-file=key
		--token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=192.0.2.0/24
		--service-account-key-file=cert --service-account-signing-key-file=key
		--service-account-issuer=test --disable-admission-plugins=ServiceAccount
		--secure-port=` + port + " --etcd-servers=" + etcd)
	testenv.Eventually(t, timeout, func() error { return p.call("GET /readyz", nil, nil) })
	p.start(`kube-controller-manager --kubeconfig=config --secure-port=0 --leader-elect=false
		--controllers=statefulset,job,disruption,garbagecollector,pvc-protection
		--controllers=root-ca-cert-publisher --root-ca-file=ca`)
	// The API server refuses pods that are not of the strictest security standard.
	must(t, p.call("POST /api/v1/namespaces", object{"metadata": object{
		"name": namespace, "labels": object{"pod-security.kubernetes.io/enforce": "restricted"},
	}}, nil))
	testenv.Eventually(t, timeout,
		func() error { return p.call("GET "+core+"/configmaps/kube-root-ca.crt", nil, nil) })
	return p
}

func (p *plane) start(line string) {
	words := strings.Fields(line)
	cmd := exec.Command(words[0], words[1:]...)
	log := new(testenv.LogBuffer)
	cmd.Dir = p.dir
	cmd.Stderr = log
	cmd.Env = []string{}
	must(p.t, cmd.Start())
	p.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if p.t.Failed() {
			p.t.Logf("%s: %s", words[0], tail(log.String(), 1000))
		}
	})
}

func tail(s string, n int) string { return s[max(0, len(s)-n):] }

type object = map[string]any

// call sends a request, which is a method and a path. body and result may be nil.
func (p *plane) call(request string, body, result any) error {
	method, path, _ := strings.Cut(request, " ")
	var data []byte
	if body != nil {
		data, _ = json.Marshal(body)
	}
	req, _ := http.NewRequest(method, p.url+path, bytes.NewReader(data))
	req.Header.Set("Authorization", "Bearer "+p.token)
	req.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := insecure.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err = io.ReadAll(resp.Body)
	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s: %s: %s", request, resp.Status, data)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(data, result)
}

func (p *plane) helm(line string) (string, error) {
	cmd := exec.CommandContext(p.t.Context(), "helm", append(strings.Fields(line),
		"--kubeconfig", filepath.Join(p.dir, "config"), "--namespace", namespace)...)
	cmd.Env = []string{"HOME=" + p.dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("helm %s: %w\n%s", line, err, out)
	}
	return string(out), err
}
