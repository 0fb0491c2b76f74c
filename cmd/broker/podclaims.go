package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/prose"
)

const (
	kubernetesTimeout  = 5 * time.Second
	maxKubernetesBytes = 64 << 20
)

// claims are the volume claims of a StatefulSet. A claim exists before its volume gets any data,
// and it outlasts its pod, a scale-down and an uninstallation. So Kubernetes knows every volume
// that may hold a cluster, and the pods need no record of their own. It is immutable.
type claims struct {
	server                   string // the address of Kubernetes' API
	dir                      string // has the files kubernetes.crt and kubernetes.token
	namespace, set, template string
}

// claimsOf returns the claims that a pod's variables name, or nil.
func claimsOf(getenv func(string) string, dir string) (*claims, error) {
	template := getenv("POD_CLAIM_TEMPLATE")
	if template == "" {
		return nil, nil
	}
	for _, name := range []string{
		"POD_NAMESPACE", "KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT",
	} {
		if getenv(name) == "" {
			return nil, fmt.Errorf("POD_CLAIM_TEMPLATE needs the variable %s", name)
		}
	}
	name := getenv("POD_NAME")
	return &claims{
		server: net.JoinHostPort(getenv("KUBERNETES_SERVICE_HOST"),
			getenv("KUBERNETES_SERVICE_PORT")),
		dir: dir, namespace: getenv("POD_NAMESPACE"), template: template,
		set: name[:max(0, strings.LastIndex(name, "-"))],
	}, nil
}

func (c *claims) prefix() string { return c.template + "-" + c.set + "-" }

// pods returns the sorted numbers of the pods that have a claim or are about to get one. The
// latter count because a new claim can be bound to an old volume.
func (c *claims) pods(ctx context.Context) ([]int32, error) {
	var scale struct{ Spec struct{ Replicas int } }
	path := "/apis/apps/v1/namespaces/" + c.namespace + "/statefulsets/" + c.set + "/scale"
	if err := c.get(ctx, path, "Scale", &scale); err != nil {
		return nil, err
	}
	if scale.Spec.Replicas > maxPods {
		return nil, fmt.Errorf("the StatefulSet has more than %d replicas", maxPods)
	}
	var list struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	// The StatefulSet finds a claim by its name. A restored claim may lack the labels.
	path = "/api/v1/namespaces/" + c.namespace + "/persistentvolumeclaims"
	if err := c.get(ctx, path, "PersistentVolumeClaimList", &list); err != nil {
		return nil, err
	}
	ids := firstPods(scale.Spec.Replicas)
	for _, item := range list.Items {
		number, ours := strings.CutPrefix(item.Metadata.Name, c.prefix())
		id, err := strconv.ParseUint(number, 10, 31)
		if ours && err == nil && number == strconv.Itoa(int(id)) {
			ids = append(ids, int32(id))
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// deletion returns the command that gives up the volumes of pods. Kubernetes keeps a claim as long
// as its pod exists.
func (c *claims) deletion(ids []int32) string {
	words := []string{"kubectl", "-n", c.namespace, "delete", "--ignore-not-found"}
	for _, id := range ids {
		words = append(words,
			fmt.Sprintf("pvc/%s%d", c.prefix(), id), fmt.Sprintf("pod/%s-%d", c.set, id))
	}
	return prose.Command(words...)
}

// get decodes an object of Kubernetes into result. It checks the object's kind, because any other
// JSON would pass for an empty list.
func (c *claims) get(ctx context.Context, path, kind string, result any) error {
	// The kubelet renews these files.
	authority, err := config.ReadText(filepath.Join(c.dir, "kubernetes.crt"))
	if err != nil {
		return err
	}
	token, err := config.ReadText(filepath.Join(c.dir, "kubernetes.token"))
	if err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(c.server)
	client := http.Client{Timeout: kubernetesTimeout, Transport: &http.Transport{
		TLSClientConfig: trustingAPI([]byte(authority), host), DisableKeepAlives: true,
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.server+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(prose.Sprintf("%s answers %s", req.URL, resp.Status))
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxKubernetesBytes))
	if err != nil {
		return err
	}
	var head struct{ Kind string }
	if json.Unmarshal(data, &head) != nil || head.Kind != kind {
		return fmt.Errorf("%s answers with no %s", req.URL, kind)
	}
	return json.Unmarshal(data, result)
}

// trustingAPI returns the check of Kubernetes' API at a host. Its certificate must be for that host
// and from an authority in bundle, or be one of the bundle's own. A small cluster may use one
// self-signed certificate for both, which then identifies the server better than a name.
func trustingAPI(bundle []byte, host string) *tls.Config {
	verify := func(state tls.ConnectionState) error {
		leaf := state.PeerCertificates[0]
		for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
			if bytes.Equal(block.Bytes, leaf.Raw) {
				return nil
			}
		}
		o := x509.VerifyOptions{
			DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		}
		o.Roots.AppendCertsFromPEM(bundle)
		for _, c := range state.PeerCertificates[1:] {
			o.Intermediates.AddCert(c)
		}
		_, err := leaf.Verify(o)
		return err
	}
	// VerifyConnection takes the place of the usual check.
	return &tls.Config{InsecureSkipVerify: true, VerifyConnection: verify}
}
