package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/doctor"
	"oncelog/internal/credentials"
	"oncelog/internal/pod"
	"oncelog/internal/prose"
	"oncelog/internal/sleep"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
)

// externalListener is the name of the chart's listener for clients outside Kubernetes.
const externalListener = "EXTERNAL"

// provide adds to the node's variables what only Kubernetes knows.
func (pd *podNode) provide(ctx context.Context) error {
	n, err := pd.source.load(nil)
	if err != nil {
		return err
	}
	var secret string
	err = pd.await(ctx, "its secret", func() (err error) {
		secret, err = pd.joinSecret(ctx)
		return err
	})
	pd.source.Env = append(slices.Clip(pd.source.Env), "KAFKA_JOIN_SECRET="+secret)
	if err != nil || pd.external == "" {
		return err
	}
	err = pd.await(ctx, "its external address", func() (err error) {
		pd.advertised, err = pd.externalAddress(ctx, besideData(n, "external"))
		return err
	})
	var advertised []string
	for _, l := range n.Config.AdvertisedListeners() {
		if l.Name != externalListener {
			advertised = append(advertised, l.Name+"://"+pd.host(pd.id)+":"+fmt.Sprint(l.Port))
		}
	}
	advertised = append(advertised, externalListener+"://"+pd.advertised)
	pd.source.Env = append(pd.source.Env,
		"KAFKA_ADVERTISED_LISTENERS="+strings.Join(advertised, ","))
	return err
}

// await repeats an attempt until it succeeds, and logs each new reason.
func (pd *podNode) await(ctx context.Context, what string, attempt func() error) error {
	for last := ""; ctx.Err() == nil; sleep.For(ctx, 2*podRetry) {
		err := attempt()
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			pd.log.Info("waiting for "+what, "why", last)
		}
	}
	return ctx.Err()
}

// externalAddress keeps the address in a file, with which the pod starts while Kubernetes' API is
// down.
func (pd *podNode) externalAddress(ctx context.Context, file string) (string, error) {
	address, err := pd.serviceAddress(ctx)
	if err == nil {
		return address, vfs.WriteFileAtomic(vfs.OS, file, []byte(pd.uid+" "+address))
	}
	last, _ := os.ReadFile(file) // Without it, the pod waits.
	if address, ok := strings.CutPrefix(string(last), pd.uid+" "); ok {
		return address, nil
	}
	return "", err
}

func (pd *podNode) serviceAddress(ctx context.Context) (string, error) {
	number := strconv.Itoa(int(pd.id))
	return pod.ExternalAddress(ctx, &pd.claims.api, strings.ReplaceAll(pd.external, "{}", number),
		strings.ReplaceAll(pd.externalHost, "{}", number))
}

// checkExternal returns an error if the pod's service has got another address since its start.
func (pd *podNode) checkExternal(ctx context.Context) error {
	if pd.external == "" {
		return nil
	}
	address, err := pd.serviceAddress(ctx)
	if err != nil || address == pd.advertised { // Another check reports an API that is down.
		return nil
	}
	return fmt.Errorf("it advertises %s, but its service has %s: delete the pod", pd.advertised,
		address)
}

// joinSecret returns a random value in the place of one that has been replaced before. A pod
// cannot write to existingSecret, so it then admits no node.
func (pd *podNode) joinSecret(ctx context.Context) (string, error) {
	fresh := rand.Text() + rand.Text()
	value, err := pd.secretValue(ctx, pod.JoinKey, fresh)
	if err != nil {
		return "", err
	}
	wasReplaced, err := pod.NoteJoinSecret(ctx, &pd.claims.api, pd.claims.set+"-applied", value)
	switch {
	case err != nil: // A pod must start without Kubernetes, and another pod may have written first.
		pd.log.Info("cannot record the join secret", "error", err)
		return value, nil
	case !wasReplaced:
		return value, nil
	case pd.secret == "":
		pd.log.Error("no node can join through this pod, because join-secret has a value that "+
			"was replaced before", "advice", "give it a new value, and restart the pods")
		return fresh, nil
	}
	_, err = pod.FillSecret(ctx, &pd.claims.api, pd.secret, nil,
		pod.Values{pod.JoinKey: []byte(fresh)})
	// The next attempt reads the value again, which another pod may have renewed too.
	return "", cmp.Or(err, errors.New("join-secret had a value that was replaced before"))
}

// secretValue returns a value of the secret. The pod's own secret gets fresh if it lacks the key.
func (pd *podNode) secretValue(ctx context.Context, key, fresh string) (string, error) {
	var failure error
	if pd.secret != "" {
		values, err := pod.FillSecret(ctx, &pd.claims.api, pd.secret,
			pod.Values{key: []byte(fresh), pod.MetricsLoginKey: []byte(rand.Text())}, nil)
		if err == nil {
			return strings.TrimSpace(string(values[key])), nil
		}
		failure = err
	}
	text, err := config.ReadText(filepath.Join(pd.dir, key))
	if errors.Is(err, fs.ErrNotExist) {
		return "", cmp.Or(failure, fmt.Errorf("the secret has no key %s", key))
	}
	return strings.TrimSpace(text), err
}

// keepSecret fills the pod's own secret again if it was emptied, and has pod 0 publish the
// authority there. Any other secret is only checked.
func (s *podSupervisor) keepSecret(ctx context.Context) error {
	n, err := s.source.load(nil)
	if err != nil {
		return err
	}
	if s.secret == "" {
		return checkPublished(s.dir, n)
	}
	password := s.adminPassword // as last seen in the secret
	if len(password) == 0 {     // Few nodes have this file, and another node may have replaced it.
		password, _ = os.ReadFile(filepath.Join(n.Dir, credentials.AdminPasswordFile))
	}
	additions := pod.Values{
		pod.JoinKey: []byte(n.Config.String("join.secret")), pod.AuthorityKey: n.Authority(),
		pod.AdminKey:        []byte(strings.TrimSpace(string(password))),
		pod.MetricsLoginKey: []byte(rand.Text()),
	}
	corrections := pod.Values{}
	if s.id == 0 { // The nodes' authorities differ for a moment of a rotation.
		corrections[pod.AuthorityKey] = n.Authority()
	}
	values, err := pod.FillSecret(ctx, &s.claims.api, s.secret, additions, corrections)
	if err == nil {
		s.adminPassword = values[pod.AdminKey]
	}
	return err
}

// checkPublished returns an error unless the secret that is mounted in dir has the authority of n.
func checkPublished(dir string, n *setup.Node) error {
	published, _ := os.ReadFile(filepath.Join(dir, pod.AuthorityKey)) // The check reports that.
	if err := pod.CheckAuthority(published, n.Authority()); err != nil {
		return fmt.Errorf("%w, so clients that use it cannot connect; put %s there", err,
			filepath.Join(n.Dir, credentials.TrustFile))
	}
	return nil
}

// The chart's variables for the commands that run in a pod.
const (
	podServiceVariable = "POD_SERVICE"   // HOST:PORT for clients in Kubernetes
	podCAVariable      = "POD_CA_SECRET" // the secret with ca.crt
	podDirVariable     = "POD_DIR"       // --dir
)

// judgePod adds a finding if clients of the pod's secret would not trust the node.
func (p *process) judgePod(facts *doctor.Facts, n *setup.Node) {
	if dir := p.getenv(podDirVariable); dir != "" && n != nil {
		if err := checkPublished(dir, n); err != nil {
			facts.UntrustedSecret = err.Error()
		}
	}
}

// forPodClients returns l for a client in another pod, and says where that finds the authority.
func (p *process) forPodClients(l setup.Login) setup.Login {
	secret := p.getenv(podCAVariable)
	p.notef("For the file %s, mount that key of the secret %s, or run:", pod.AuthorityKey, secret)
	p.notef(`    %s -o go-template='{{index .data "ca.crt" | base64decode}}' > ca.crt`,
		prose.Command("kubectl", "-n", p.getenv("POD_NAMESPACE"), "get", "secret", secret))
	return l.Elsewhere(p.getenv(podServiceVariable), pod.AuthorityKey)
}
