//go:build chart

package chart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

const (
	namespace = "data"
	release   = "oncelog"
	domain    = release + "." + namespace + ".svc.cluster.local"
	core      = "/api/v1/namespaces/" + namespace

	tick = 100 * time.Millisecond
)

type pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
	}
	Spec struct {
		RestartPolicy, ServiceAccountName string

		Containers []container
		Volumes    []struct {
			Name                  string
			PersistentVolumeClaim struct{ ClaimName string }
			Projected             struct{ Sources []source }
		}
	}
}

type source struct {
	ConfigMap *struct {
		Name  string
		Items []struct{ Key, Path string }
	}
	Secret              *struct{ Name string }
	ServiceAccountToken *struct{ Path string }
}

type container struct {
	Command []string
	Env     []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef     struct{ FieldPath string }
			SecretKeyRef *struct{ Name, Key string }
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath string }
	StartupProbe, LivenessProbe, ReadinessProbe *probe
}

type probe struct {
	HTTPGet struct{ Scheme, Port, Path string }
}

// A kubelet runs the pods of a plane.
type kubelet struct {
	*plane
	network string // the address of a pod is this and its number
	ports   *strings.Replacer
	bin     string
	wipe    atomic.Pointer[string] // the pod that loses its volume when it is deleted

	mu    sync.Mutex
	logs  map[string]*testenv.LogBuffer // by the name of the pod
	ready map[string]bool
	least int // the lowest number of ready pods since it was last set
}

func startKubelet(p *plane) *kubelet {
	t := p.t
	k := &kubelet{
		plane: p, network: fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(250), rand.IntN(250)),
		ports: strings.NewReplacer("9092", freePort(t), "9093", freePort(t), "9644", freePort(t)),
		bin:   t.TempDir(), logs: map[string]*testenv.LogBuffer{}, ready: map[string]bool{},
	}
	must(t, os.Symlink(brokertest.Binary(t), filepath.Join(k.bin, "oncelog")))
	var running sync.WaitGroup
	running.Go(func() {
		stops := map[string]context.CancelFunc{}
		for ctx := t.Context(); ctx.Err() == nil; workload.Wait(ctx, tick) {
			var list struct{ Items []pod }
			_ = k.call("GET "+core+"/pods", nil, &list) // the next round tries again
			for _, pod := range list.Items {
				if stops[pod.Metadata.UID] == nil {
					ctx, stop := context.WithCancel(ctx)
					stops[pod.Metadata.UID] = stop
					running.Go(func() { k.runPod(ctx, &pod) })
				} else if pod.Metadata.DeletionTimestamp != "" {
					stops[pod.Metadata.UID]()
				}
			}
		}
	})
	t.Cleanup(func() {
		running.Wait()
		for name, log := range k.logs {
			if strings.Contains(log.String(), "level=ERROR") || t.Failed() {
				t.Errorf("the log of %s:\n%s", name, tail(log.String(), 5000))
			}
		}
	})
	return k
}

func (k *kubelet) address(number, port string) string {
	return k.network + number + ":" + k.ports.Replace(port)
}

func (k *kubelet) volume(claim string) string { return filepath.Join(k.dir, claim) }

// log returns the output of all pods whose names begin with prefix.
func (k *kubelet) log(prefix string) (text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for name, log := range k.logs {
		if strings.HasPrefix(name, prefix) {
			text += log.String()
		}
	}
	return text
}

// report sets the status of a pod, which may be gone.
func (k *kubelet) report(p *pod, phase string, ready bool) {
	k.mu.Lock()
	delete(k.ready, p.Metadata.Name)
	if ready {
		k.ready[p.Metadata.Name] = true
	}
	k.least = min(k.least, len(k.ready))
	k.mu.Unlock()
	_ = k.call("PATCH "+core+"/pods/"+p.Metadata.Name+"/status", object{"status": object{
		"phase": phase, "conditions": []object{{
			"type": "Ready", "status": map[bool]string{true: "True", false: "False"}[ready],
			"lastTransitionTime": time.Now().Format(time.RFC3339),
		}},
	}}, nil)
}

// runPod runs the pod's container until ctx is done, and then deletes the pod.
func (k *kubelet) runPod(ctx context.Context, p *pod) {
	path := core + "/pods/" + p.Metadata.Name
	err := k.call("POST "+path+"/binding", object{
		"metadata": object{"name": p.Metadata.Name}, "target": object{"name": "machine"},
	}, nil)
	for err == nil && ctx.Err() == nil {
		var cmd *exec.Cmd
		cmd, err = k.command(ctx, p)
		if err != nil {
			break
		}
		probing, stop := context.WithCancel(ctx)
		var prober sync.WaitGroup
		prober.Go(func() { k.probe(probing, p) })
		exit := cmd.Run()
		stop()
		prober.Wait()
		if p.Spec.RestartPolicy == "Never" {
			k.report(p, map[bool]string{true: "Succeeded", false: "Failed"}[exit == nil], false)
			<-ctx.Done()
		} else if !cmd.ProcessState.Success() && k.t.Context().Err() == nil {
			err = exit
		}
	}
	if err != nil && k.t.Context().Err() == nil {
		k.t.Errorf("%s: %v", p.Metadata.Name, err)
	}
	if name := k.wipe.Load(); name != nil && *name == p.Metadata.Name {
		os.RemoveAll(k.volume("data-" + *name))
	}
	_ = k.call("DELETE "+path, object{
		"gracePeriodSeconds": 0, "preconditions": object{"uid": p.Metadata.UID},
	}, nil) // the pod of a finished job is gone already
}

func number(p *pod) string { return strings.TrimPrefix(p.Metadata.Name, release+"-") }

// probe reports the pod as ready from the first success of its probes until ctx is done. A kubelet
// also overlooks short failures, such as during a change of the controller.
func (k *kubelet) probe(ctx context.Context, p *pod) {
	c := &p.Spec.Containers[0]
	passes := func(pr *probe) bool {
		for _, port := range c.Ports {
			if pr == nil || port.Name != pr.HTTPGet.Port {
				continue
			}
			resp, err := insecure.Get(strings.ToLower(pr.HTTPGet.Scheme) + "://" +
				k.address(number(p), strconv.Itoa(port.ContainerPort)) + pr.HTTPGet.Path)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode < 400
		}
		return false
	}
	k.report(p, "Running", false)
	defer k.report(p, "Running", false)
	for ; ctx.Err() == nil; workload.Wait(ctx, 2*tick) {
		if passes(c.StartupProbe) && passes(c.LivenessProbe) && passes(c.ReadinessProbe) {
			k.report(p, "Running", true)
			<-ctx.Done()
		}
	}
}

func (k *kubelet) secret(name string) (map[string][]byte, error) {
	var s struct{ Data map[string][]byte }
	err := k.call("GET "+core+"/secrets/"+name, nil, &s)
	return s.Data, err
}

// project returns the files of a source. Only the settings have addresses and paths to rewrite.
func (k *kubelet) project(
	p *pod, s source,
) (settings map[string]string, verbatim map[string][]byte, err error) {
	if s.Secret != nil {
		verbatim, err = k.secret(s.Secret.Name)
		return nil, verbatim, err
	}
	if s.ServiceAccountToken != nil {
		var request struct{ Status struct{ Token string } }
		err = k.call("POST "+core+"/serviceaccounts/"+p.Spec.ServiceAccountName+"/token",
			object{"spec": object{}}, &request)
		return nil, map[string][]byte{s.ServiceAccountToken.Path: []byte(request.Status.Token)}, err
	}
	var m struct{ Data map[string]string }
	err = k.call("GET "+core+"/configmaps/"+s.ConfigMap.Name, nil, &m)
	if s.ConfigMap.Items == nil {
		return m.Data, nil, err
	}
	verbatim = map[string][]byte{}
	for _, item := range s.ConfigMap.Items {
		verbatim[item.Path] = []byte(m.Data[item.Key])
	}
	return nil, verbatim, err
}

// command fills the pod's volumes, and returns its container as a process that ctx terminates.
func (k *kubelet) command(ctx context.Context, p *pod) (cmd *exec.Cmd, err error) {
	c := &p.Spec.Containers[0]
	files := map[string][]byte{}
	pairs := []string{
		release + "-{}." + domain, k.network + "{}", domain, k.network + "0",
		"0.0.0.0", k.network + number(p),
	}
	for _, v := range p.Spec.Volumes {
		dir := k.volume(cmp.Or(v.PersistentVolumeClaim.ClaimName, p.Metadata.UID+v.Name))
		err = errors.Join(err, os.MkdirAll(dir, 0o700))
		for _, m := range c.VolumeMounts {
			if m.Name == v.Name {
				pairs = append(pairs, m.MountPath, dir)
			}
		}
		for _, s := range v.Projected.Sources {
			settings, secrets, sourceErr := k.project(p, s)
			err = errors.Join(err, sourceErr)
			for name, text := range settings {
				files[filepath.Join(dir, name)] = []byte(text)
			}
			for name, data := range secrets {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o600))
			}
		}
	}
	for _, port := range []string{":9092", ":9093", ":9644"} {
		pairs = append(pairs, port, k.ports.Replace(port))
	}
	rewrite := strings.NewReplacer(pairs...).Replace
	for name, data := range files {
		err = errors.Join(err, os.WriteFile(name, []byte(rewrite(string(data))), 0o600))
	}
	cmd = exec.CommandContext(ctx, "/usr/bin/env")
	for _, word := range c.Command {
		cmd.Args = append(cmd.Args, rewrite(word))
	}
	defaults, _ := filepath.Abs("../../packaging/image/defaults.properties")
	cmd.Dir = k.bin
	cmd.Env = []string{"PATH=" + k.bin + ":/usr/bin:/bin",
		"ONCELOG_DEFAULTS=" + defaults, "KUBERNETES_SERVICE_HOST=127.0.0.1",
		"KUBERNETES_SERVICE_PORT=" + k.url[strings.LastIndex(k.url, ":")+1:]}
	for _, e := range c.Env {
		value := map[string]string{
			"metadata.name": p.Metadata.Name, "metadata.uid": p.Metadata.UID,
			"metadata.namespace": namespace, "": e.Value,
		}[e.ValueFrom.FieldRef.FieldPath]
		if ref := e.ValueFrom.SecretKeyRef; ref != nil {
			data, secretErr := k.secret(ref.Name)
			value = string(data[ref.Key])
			err = errors.Join(err, secretErr)
		}
		cmd.Env = append(cmd.Env, e.Name+"="+value)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	log := cmp.Or(k.logs[p.Metadata.Name], new(testenv.LogBuffer))
	k.logs[p.Metadata.Name] = log
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.Cancel = func() error {
		if k.t.Context().Err() != nil {
			return cmd.Process.Kill()
		}
		return cmd.Process.Signal(syscall.SIGTERM)
	}
	cmd.WaitDelay = timeout
	return cmd, err
}
