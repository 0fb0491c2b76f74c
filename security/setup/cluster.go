package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/enroll"
	"oncelog/protocol/report"
)

// A running cluster is secured by restarting one node at a time. In each stage, a node can talk to
// those of the stage before and after it:
//
//	stageSaved      the policy is on disk, and has no effect
//	stageAccepting  its ports take TLS and logins besides plaintext; it still dials in plaintext
//	KeepOpen        it dials with TLS and a login
//	closed          its ports refuse plaintext
//
// The node on which the command runs goes last in each stage, so its own policy never gets ahead.
// Each closing node revokes all invitations, and no node admits a node until the last has
// closed.
const (
	stageSaved     = "saved"
	stageAccepting = "accepting"
)

var stages = []string{stageSaved, stageAccepting, ""}

// NodeUser is the super user as which the nodes of a cluster log in to each other.
const NodeUser = "oncelog-node"

// open reports whether the policy admits clients without a login.
func (p *Policy) open() bool { return p.KeepOpen || p.Stage != "" }

// Transition reports whether the node's listeners also take plaintext, and whether it dials so.
func (n *Node) Transition() (accepts, dials bool) {
	p := n.Policy
	return p != nil && p.InPlace && p.open(), p != nil && p.Stage == stageAccepting
}

// InForce returns n, or n without its policy while that waits for "secure apply".
func (n *Node) InForce() (*Node, error) {
	if n.Policy == nil || n.Policy.Stage != stageSaved {
		return n, nil
	}
	return n.reloadOpen()
}

func (n *Node) ensureNodePassword() error {
	if n.exists(nodeFile) {
		return nil
	}
	return n.write(nodeFile, []byte(rand.Text()+"\n"), secret)
}

// loginOfNodes adds the settings with which nodes log in to each other on a listener.
func (n *Node) loginOfNodes(s map[string]string, listener string) {
	prefix := "listener.name." + strings.ToLower(listener) + "."
	// Only a start needs the password, and Prepare checks it. Other commands may not read it.
	password, _ := n.password(nodeFile)
	password = cmp.Or(password, rand.Text())
	s[prefix+"sasl.enabled.mechanisms"] += ",PLAIN"
	s[prefix+"plain.sasl.jaas.config"] = fmt.Sprintf(
		`org.apache.kafka.common.security.plain.PlainLoginModule required `+
			`username=%q password=%q "user_%[1]s"=%[2]q;`, NodeUser, password)
	if n.Policy.Cert == "" || n.Policy.CA != "" {
		s[prefix+"ssl.truststore.type"] = "PEM"
		s[prefix+"ssl.truststore.location"] = n.path(cmp.Or(n.Policy.CA, caFile))
	}
	s["sasl.mechanism.inter.broker.protocol"] = "PLAIN"
	s["sasl.mechanism.controller.protocol"] = "PLAIN"
}

// MinSecretLen is the least length of a standing token. A shorter one could be guessed.
const MinSecretLen = 20

// Secrets returns the standing tokens that the node knows now.
func (n *Node) Secrets() (secrets []string) {
	if password, err := n.password(nodeFile); err == nil {
		secrets = append(secrets, password)
	}
	if standing := n.Config.String("join.secret"); len(standing) >= MinSecretLen {
		secrets = append(secrets, standing)
	}
	return secrets
}

// OpenSecret returns the secret with which anyone may secure a node that has no security at all, or
// "". Whoever can learn the id of such a cluster can also delete its topics.
func (n *Node) OpenSecret(clusterID string) string {
	if n.Policy != nil || n.hasOwnSecurity() || n.exists(policyFile) {
		return ""
	}
	return "open " + clusterID
}

// A secureRequest is what "secure" asks of a node. Its zero value only asks for the state.
type secureRequest struct {
	Grant    *grant `json:"grant,omitempty"` // for a node without a policy
	Stage    string `json:"stage,omitempty"` // the least that it must reach, if Apply is set
	Close    bool   `json:"close,omitempty"`
	Apply    bool   `json:"apply,omitempty"`
	Closed   bool   `json:"closed,omitempty"`   // all nodes are, so it may admit others
	Password string `json:"password,omitempty"` // the admin's new one
}

// A nodeState is the answer to a secureRequest.
type nodeState struct {
	Ready   bool    `json:"ready"` // the node serves clients, with the policy that it has saved
	Open    bool    `json:"open"`
	Clients []visit `json:"clients"`
}

// Secure serves enroll.OpSecure on a running node. restart asks for a restart in place, and returns
// why that is impossible. Calls must not overlap.
func (n *Node) Secure(payload []byte, ready bool, restart func() error) ([]byte, error) {
	var p secureRequest
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, err
	}
	saved, err := n.reload()
	if err == nil && saved.Policy == nil && p.Grant != nil {
		p.Grant.Policy.Stage = stageSaved
		p.Grant.Policy.KeepOpen = true
		err = saved.adopt(p.Grant)
		if err == nil {
			saved, err = n.reload()
		}
	}
	if err != nil {
		return nil, err
	}
	state := nodeState{Ready: ready, Open: n.Policy == nil || n.Policy.open()}
	if saved.Policy != nil {
		if err := saved.advance(&p); err != nil {
			return nil, err
		}
		state.Clients, _ = saved.visits() // a damaged record starts again
	}
	if p.Apply && saved.Policy != nil && saved.Policy.Stage != stageSaved &&
		!reflect.DeepEqual(saved.Policy, n.Policy) {
		state.Ready = false
		if ready {
			err = restart()
		}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(state)
}

// advance saves what p asks for. A policy never becomes more open.
func (n *Node) advance(p *secureRequest) error {
	if p.Password != "" {
		if err := n.write(passwordFile, []byte(p.Password+"\n"), secret); err != nil {
			return err
		}
		return n.writeClientFiles()
	}
	if p.Closed && !n.Policy.open() {
		return n.fsys.RemoveAll(n.path(closingFile))
	}
	if !p.Apply {
		return nil
	}
	if slices.Index(stages, p.Stage) > slices.Index(stages, n.Policy.Stage) {
		n.Policy.Stage = p.Stage
	}
	n.Policy.KeepOpen = n.Policy.KeepOpen && !p.Close
	return n.writeJSON(policyFile, n.Policy)
}

// call sends one request to a node of the cluster, and decodes the payload of its response.
func (n *Node) call(ctx context.Context, address string, req enroll.Request, result any) error {
	password, err := n.password(nodeFile)
	if err != nil {
		return err
	}
	client, err := Dial(ctx, address, enroll.NewKey(password))
	if errors.Is(err, enroll.ErrUnknown) {
		client, err = Dial(ctx, address, enroll.NewKey("open "+n.ClusterID()))
	}
	if errors.Is(err, enroll.ErrUnknown) {
		return enroll.Refusal(`it has a policy of its own: if that is not in force yet, remove ` +
			`its directory "secure"`)
	}
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = ask(ctx, client, req, result)
	return err
}

func (n *Node) sendSecure(
	ctx context.Context, to report.ManagedNode, p secureRequest,
) (s nodeState, err error) {
	payload, _ := json.Marshal(p)
	req := enroll.Request{Op: enroll.OpSecure, Payload: payload}
	err = n.call(ctx, to.Address, req, &s)
	if err != nil {
		err = fmt.Errorf("node %d at %s: %w", to.ID, to.Address, err)
	}
	return s, err
}

// nodes returns the nodes of the running node's cluster, with this one last.
func (n *Node) nodes(ctx context.Context) (all []report.ManagedNode, err error) {
	l := cmp.Or(named(n.Config.ControllerListeners(), n.Config.ControllerEndpoint().Name),
		n.Config.FirstListener())
	if isWildcard(l.Host) {
		l.Host = "127.0.0.1"
	}
	address := net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
	if err := n.call(ctx, address, enroll.Request{Op: enroll.OpNodes}, &all); err != nil {
		return nil, fmt.Errorf("this node at %s: %w", address, err)
	}
	own := slices.IndexFunc(all, func(m report.ManagedNode) bool {
		return m.ID == n.Config.NodeID()
	})
	if own >= 0 {
		all = append(slices.Delete(slices.Clone(all), own, own+1), all[own])
	}
	return all, nil
}

// rollTimeout limits the wait for one node to restart, and for the cluster to be whole again.
const rollTimeout = 10 * time.Minute

// Roll puts the node's policy in force on its whole cluster. It restarts a node only while all are
// up and in sync. An interrupted Roll can be repeated. progress gets a line for each step and wait.
func (n *Node) Roll(ctx context.Context, progress func(format string, args ...any)) error {
	nodes, err := n.nodes(ctx)
	if err != nil {
		return err
	}
	g, err := n.grant()
	if err != nil {
		return err
	}
	for _, m := range nodes {
		if !m.Up {
			return fmt.Errorf("node %d is down, and would be locked out: start or remove it", m.ID)
		}
	}
	for _, m := range nodes {
		if _, err := n.sendSecure(ctx, m, secureRequest{Grant: &g}); err != nil {
			return err
		}
	}
	steps := []secureRequest{{Stage: stageAccepting}, {}, {Close: true}}
	names := []string{"accepts logins", "logs in to the others", "refuses clients without a login"}
	if n.Policy.KeepOpen {
		steps = steps[:2]
	}
	for i, step := range steps {
		for _, m := range nodes {
			restarted, err := n.step(ctx, m, step, progress)
			if err != nil {
				return fmt.Errorf(`%w; "oncelog secure apply" continues from here`, err)
			}
			if restarted {
				progress("Node %d %s.", m.ID, names[i])
			}
		}
	}
	for _, m := range nodes {
		if err == nil {
			_, err = n.step(ctx, m, secureRequest{Closed: !n.Policy.KeepOpen}, progress)
		}
	}
	return err
}

// step waits until the cluster is whole, and then until one node runs with p.
func (n *Node) step(
	ctx context.Context, to report.ManagedNode, p secureRequest, progress func(string, ...any),
) (restarted bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, rollTimeout)
	defer cancel()
	whole := false
	told := time.Now()
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		if !whole {
			err = n.checkWhole(ctx)
			whole = err == nil
		}
		p.Apply = true
		if whole {
			var s nodeState
			s, err = n.sendSecure(ctx, to, p)
			if s.Ready || errors.As(err, new(enroll.Refusal)) {
				return restarted, err
			}
			restarted = true
			err = cmp.Or(err, fmt.Errorf("node %d is restarting", to.ID))
		}
		if time.Since(told) > 10*time.Second {
			told = time.Now()
			progress("Waiting: %v.", err)
		}
	}
	return restarted, cmp.Or(err, ctx.Err())
}

func (n *Node) checkWhole(ctx context.Context) error {
	nodes, err := n.nodes(ctx)
	for _, m := range nodes {
		if !m.Up {
			return fmt.Errorf("node %d is down", m.ID)
		}
		if m.Lagging > 0 {
			return fmt.Errorf("%d replicas of node %d are not in sync", m.Lagging, m.ID)
		}
	}
	return err
}

// survey returns the visits to all nodes of a cluster that was secured in place, the latest first,
// and the other nodes that are open. Otherwise it returns the node's own visits.
func (n *Node) survey() (visits []visit, open []int32, err error) {
	if !n.Policy.InPlace || n.run() == nil {
		visits, err = n.visits()
		return visits, nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	nodes, err := n.nodes(ctx)
	for _, m := range nodes {
		s, pushErr := n.sendSecure(ctx, m, secureRequest{})
		visits = append(visits, s.Clients...)
		err = cmp.Or(err, pushErr)
		if s.Open {
			open = append(open, m.ID)
		}
	}
	slices.SortStableFunc(visits, func(a, b visit) int { return b.Last.Compare(a.Last) })
	return visits, open, err
}

// sharePassword gives the other nodes the admin's new password, for their files.
func (n *Node) sharePassword(ctx context.Context, password string) error {
	nodes, err := n.nodes(ctx)
	for _, m := range nodes {
		_, pushErr := n.sendSecure(ctx, m, secureRequest{Password: password})
		err = cmp.Or(err, pushErr)
	}
	if err != nil {
		return fmt.Errorf("%w: %v", ErrNotShared, err)
	}
	return nil
}

// ErrNotShared means that a new admin password is in force, but not in the files of every node.
var ErrNotShared = errors.New(`some nodes still have the old password in their files; ` +
	`run this again when all are up`)

// controllerEndpoints returns the controller listeners under the policy.
func (n *Node) controllerEndpoints(base *config.Broker) (all []endpoint) {
	public, _ := base.AdvertisedController()
	for _, l := range base.ControllerListeners() {
		e := endpoint{Listener: l}
		if !isSecure(l) && (!n.Policy.KeepOpen || n.Policy.InPlace) {
			e.Protocol = saslSSL
		}
		if n.clustered && l.Name == public.Name && public.Host != "" && len(base.Voters()) == 0 {
			e.public = public
		}
		all = append(all, e)
	}
	return all
}
