package sim

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/internal/credentials"
	"oncelog/internal/enroll"
	"oncelog/internal/nodekey"
	"oncelog/internal/vfs"
	"oncelog/logdir"
	"oncelog/protocol"
	"oncelog/security/tlsconfig"
	"oncelog/server"
)

// With "credentials", the nodes log in to each other with their keys. The cluster is kept open for
// the workloads, and is closed at the end.

// A keyring is what the operator knows of the nodes' keys.
type keyring struct {
	tls []string // the settings of the listeners

	mu       sync.Mutex
	granted  map[int]*grant       // by node, until its next start stores it
	pending  map[int]*nodekey.Key // of the joins that have not succeeded yet
	outdated []*nodekey.Key       // a rotation has been committed since they were in use
}

// A grant is what "oncelog join" stores.
type grant struct {
	key    *nodekey.Key
	record *cluster.Security
	issuer credentials.Plaintexts // only the first node has the authority's key
}

// combineCredentials leaves out the faults that read requests or need the shared password.
func (s *sim) combineCredentials(named []string) {
	if slices.Contains(named, "credentials") {
		s.on["bucket"] = slices.Contains(named, "bucket")
		s.size = cmp.Or(*nodesFlag, max(s.size, 3))
	}
	s.on["credentials"] = s.on["credentials"] && s.size > 1 && !s.on["bucket"] && !s.on["mirror"] &&
		(len(named) == 0 || slices.Contains(named, "credentials"))
	if !s.on["credentials"] {
		return
	}
	s.on["balancer"] = s.on["balancer"] || s.on["nodes"]
	for _, name := range []string{"replace", "emptied", "clone", "single-copies"} {
		s.on[name] = false
	}
	for _, a := range faultScripts() {
		s.on[a.name] = false
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// foundCredentials gives each first node a key, and a policy that pins them all.
func (s *sim) foundCredentials() {
	id := must(tlsconfig.NewSelfSigned(pkix.Name{CommonName: "unused"}, []string{"localhost"},
		credentials.Validity))
	s.keys = &keyring{granted: map[int]*grant{}, pending: map[int]*nodekey.Key{}, tls: []string{
		"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:SSL",
		"inter.broker.listener.name=PLAINTEXT", "ssl.keystore.type=PEM",
		"ssl.keystore.key=" + string(id.KeyPEM()),
		"ssl.keystore.certificate.chain=" + string(id.CertPEM()),
	}}
	issuer := credentials.Plaintexts{}
	record := must(credentials.Rotate(
		&cluster.Security{Version: 1, Open: true, Authorities: []cluster.Secret{{}}},
		credentials.Now, issuer, nil))
	for id := 1; id <= s.size; id++ {
		key := nodekey.New()
		record.Pin(int32(id), credentials.PublicParts(key))
		s.keys.granted[id] = &grant{key: key, record: record}
	}
	s.keys.granted[1].issuer = issuer
}

func (k *keyring) locked(f func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	f()
}

func (n *node) credentialOptions(disk vfs.FS) credentials.Options {
	return credentials.Options{
		FS: disk, Dir: path.Join(dataDir, logdir.SecureDir), Home: dataDir, NodeID: int32(n.id),
		Clustered: true, Hosts: func() []string { return []string{hostAddr(n.id, 0).IP.String()} },
	}
}

// storeGrant runs before a process exists, so it meets no fault.
func (n *node) storeGrant(disk *vfs.Mem) {
	var g *grant
	n.sim.keys.locked(func() {
		g = n.sim.keys.granted[n.id]
		delete(n.sim.keys.granted, n.id)
	})
	if g == nil {
		return
	}
	store := credentials.New(n.credentialOptions(disk))
	err := errors.Join(vfs.MakeDir(disk, store.Dir), store.SetKey(g.key), store.SetRecord(g.record))
	if g.issuer != nil {
		err = errors.Join(err, store.WriteFiles(g.record, g.issuer))
	}
	if err != nil {
		panic(err)
	}
}

// secure adds the node's credentials to the options of its server.
func (p *process) secure(o *server.Options) error {
	store, err := credentials.Open(p.node.credentialOptions(o.FS))
	if err != nil {
		return err
	}
	p.credentials.Store(store)
	o.Credentials.Store = store
	o.KeepOpen = true
	return nil
}

// offerKey adds a key to a request to join. Repeated attempts offer the same key, because an
// earlier one may still arrive.
func (k *keyring) offerKey(req *enroll.Request) {
	k.locked(func() {
		id := int(req.Node)
		if k.pending[id] == nil {
			k.pending[id] = nodekey.New()
		}
		req.Key = must(json.Marshal(credentials.PublicParts(k.pending[id])))
	})
}

func (k *keyring) takeGrant(resp enroll.Response) {
	k.locked(func() {
		id := int(resp.Node)
		g := &grant{key: must(k.pending[id].WithChain(resp.Chain))}
		if err := json.Unmarshal(resp.Record, &g.record); err != nil {
			panic(err)
		}
		k.granted[id] = g
		delete(k.pending, id)
	})
}

// changePolicy commits a change through a node, as the commands do.
func (s *sim) changePolicy(
	ctx context.Context, n *node, decide func(*credentials.Store) (*cluster.Security, error),
) error {
	p := n.process.Load()
	if !p.serving.Load() {
		return fmt.Errorf("node %d does not serve", n.id)
	}
	store := p.credentials.Load()
	base := store.Record().Version
	next, err := decide(store)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return store.Keeper().Change(ctx, cluster.SecurityChange{Base: base, Next: *next})
}

// rotate replaces the nodes' keys, or takes a step in the rotation of the authority.
func (a admin) rotate(via int) error {
	// New keys need new connections, which would delay the progress that "lasting" checks.
	if oneIn(a.rng, 2) && !a.on["lasting"] {
		return a.rotateNodes(a.node(int32(via)))
	}
	step := pick(a.rng, credentials.Begin, credentials.Switch, credentials.Finish, credentials.Undo,
		credentials.Now)
	a.trace.notef("the authority takes step %d", step)
	return a.changePolicy(a.ctx, a.node(int32(via)),
		func(store *credentials.Store) (*cluster.Security, error) {
			return credentials.Rotate(store.Record(), step, credentials.Plaintexts{},
				store.Keeper().Members())
		})
}

func (s *sim) rotateNodes(via *node) error {
	var used []*nodekey.Key
	for _, n := range *s.started.Load() {
		if store := n.process.Load().credentials.Load(); store != nil {
			used = append(used, store.Key())
		}
	}
	s.trace.notef("the keys of the nodes are rotated")
	err := s.changePolicy(s.ctx, via, func(store *credentials.Store) (*cluster.Security, error) {
		next := store.Record().Clone()
		next.Generation++
		return next, nil
	})
	if err == nil {
		s.keys.locked(func() { s.keys.outdated = append(s.keys.outdated, used...) })
	}
	return err
}

// joinSecret takes the place of an invitation, which would make the cluster a managed one.
const joinSecret = "the secret that the pods share"

// rekey gives a node that is down a new key, if the cluster has withdrawn the one on its disk.
func (m *nemesis) rekey(n *node, disk *vfs.Mem, directory protocol.UUID) {
	key := must(credentials.Open(n.credentialOptions(disk))).Key()
	if bytes.Equal(m.image().Security().Node(int32(n.id)).Keys[0].Public, key.Public()) {
		return
	}
	m.trace.notef("node %d gets a new key", n.id)
	m.eventually("a node gets a new key", func() error {
		ctx, cancel := context.WithTimeout(m.ctx, 3*time.Second)
		defer cancel()
		client, err := m.enroll(ctx, m.operator, m.next(n).id, enroll.NewKey(joinSecret))
		if err != nil {
			return err
		}
		defer client.Close()
		req := enroll.Request{
			Op: enroll.OpJoin, Node: int32(n.id), Rekey: true, Directory: directory,
		}
		m.keys.offerKey(&req)
		resp, err := client.Call(ctx, req)
		if err == nil {
			m.keys.takeGrant(resp)
		}
		return err
	})
}

// checkRotated returns an error until each node has followed the policy.
func (s *sim) checkRotated() error {
	for _, n := range s.nodes() {
		p := n.process.Load()
		if !p.serving.Load() {
			return fmt.Errorf("node %d does not serve", n.id)
		}
		store := p.credentials.Load()
		record := store.Record()
		d, err := store.Describe(nil)
		secrets, secretsErr := store.Secrets(record)
		votes := slices.ContainsFunc(store.Keeper().Members(),
			func(m credentials.Member) bool { return m.Voter && int(m.ID) == n.id })
		switch err := errors.Join(err, secretsErr); {
		case err != nil:
			return err
		case d.Version != s.image().Security().Version || !d.KeyIsCurrent || store.IsDue(record):
			return fmt.Errorf("node %d has not followed the policy: %+v", n.id, d.SecurityPolicy)
		case votes && !secrets.HasIssuer(record):
			return fmt.Errorf("the voter %d lacks the authority's key", n.id)
		case !n.has("controller") && secrets.HasIssuer(record):
			return fmt.Errorf("node %d never votes, and has the authority's key", n.id)
		}
	}
	return nil
}

// checkCredentials also tries the keys of earlier times and of removed nodes.
func (s *sim) checkCredentials() error {
	if err := s.checkRotated(); err != nil {
		return err
	}
	var stolen []*nodekey.Key
	s.keys.locked(func() { stolen = slices.Clone(s.keys.outdated) })
	for _, n := range *s.started.Load() {
		if store := n.process.Load().credentials.Load(); n.removed.Load() && store != nil {
			stolen = append(stolen, store.Key())
		}
	}
	target := s.brokers()[0]
	pins := nodekey.Pins{Keys: [][]byte{target.process.Load().credentials.Load().Key().Public()}}
	tried := map[string]bool{}
	for _, key := range stolen {
		id := nodekey.ID(key.Public())
		if tried[id] {
			continue
		}
		tried[id] = true
		socket, err := s.operator.dial(s.ctx, "tcp", hostAddr(target.id, brokerPort).String())
		if err != nil {
			return err
		}
		_, err = key.Connect(s.ctx, socket, pins)
		socket.Close()
		if err != nodekey.ErrRefused {
			return fmt.Errorf("node %d answers the withdrawn key %s with %v", target.id, id, err)
		}
	}
	return nil
}

// closeCluster ends the open time while a broker is down, which must never serve without a login
// again. The clients have stopped.
func (s *sim) closeCluster() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*maxWait)
	defer cancel()
	away := pick(s.namedStream("closing"), s.brokers()...)
	voters := away.process.Load().controller().Quorum().Voters
	if len(voters) < 3 || len(s.brokers()) < 2 {
		return
	}
	closed := make(chan struct{})
	away.process.Load().end(ending{downtime: func() { <-closed }})
	before := away.process.Load()
	for s.image().Security().Open && sleep(ctx, 250*time.Millisecond) {
		_ = s.changePolicy(ctx, s.next(away), // The loop checks the result.
			func(store *credentials.Store) (*cluster.Security, error) {
				next := store.Record().Clone()
				next.Open = false
				return next, nil
			})
	}
	close(closed)
	for serves := false; !serves && sleep(ctx, time.Millisecond); {
		p := away.process.Load()
		serves = p != before && p.serving.Load()
		asking, cancel := context.WithTimeout(ctx, time.Second)
		_, err := request[*kmsg.MetadataResponse](asking, s.operator, away.id,
			&kmsg.MetadataRequest{Version: 12})
		cancel()
		if err == nil {
			s.failf("node %d serves a client without a login, although the cluster is closed",
				away.id)
		}
	}
	if ctx.Err() != nil {
		s.failf("node %d does not serve after its cluster was closed", away.id)
	}
}

// isDismissal reports whether a node has been told that it is no member. A voter that is still
// replaying its metadata knows only that the key is gone.
func isDismissal(err error) bool {
	return errors.Is(err, server.ErrRemoved) ||
		strings.Contains(err.Error(), quorum.ErrUnknownKey.Error())
}
