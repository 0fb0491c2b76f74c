package setup

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strings"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/member"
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
// Until KeepOpen, the nodes share a password. The metadata then gets the policy, each node pins its
// key there, and the password is retired. Closing is a change of that policy, which takes effect at
// once; the last restarts only secure the HTTP ports.
const (
	stageSaved     = "saved"
	stageAccepting = "accepting"
)

var stages = []string{stageSaved, stageAccepting, ""}

// NodeUser is the super user as which the nodes of a cluster log in to each other.
const NodeUser = cluster.NodeUser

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
	// Only a start needs the password, and Prepare checks it. Other commands may not read it, and a
	// node with a key of its own has none.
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

// Secrets returns the standing tokens that the node knows now, and that allow every operation.
func (n *Node) Secrets() (secrets []string) {
	record := n.record()
	if password, err := n.password(nodeFile); err == nil && (record == nil || record.Shared) {
		secrets = append(secrets, password)
	}
	if record == nil {
		secrets = append(secrets, n.JoinSecrets()...)
	}
	return secrets
}

// JoinSecrets returns the standing tokens that allow joining.
func (n *Node) JoinSecrets() []string {
	if standing := n.Config.String("join.secret"); len(standing) >= MinSecretLen {
		return []string{standing}
	}
	return nil
}

// OpenSecret returns the secret with which anyone may secure a node that has no security at all, or
// "". Whoever can learn the id of such a cluster can also delete its topics.
func (n *Node) OpenSecret(clusterID string) string {
	if n.Policy != nil || n.hasOwnSecurity() || n.exists(policyFile) {
		return ""
	}
	return "open " + clusterID
}

// controllerEndpoints returns the controller listeners under the policy.
func (n *Node) controllerEndpoints(base *config.Broker) (all []member.Endpoint) {
	public, _ := base.AdvertisedController()
	for _, l := range base.ControllerListeners() {
		e := member.Endpoint{Listener: l}
		if !isSecure(l) && (!n.Policy.KeepOpen || n.Policy.InPlace) {
			e.Protocol = saslSSL
		}
		if n.clustered && l.Name == public.Name && public.Host != "" && len(base.Voters()) == 0 {
			e.Public = public
		}
		all = append(all, e)
	}
	return all
}
