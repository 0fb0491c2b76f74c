package setup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/internal/credentials"
	"oncelog/protocol/report"
)

// changeTimeout limits a change of the metadata for a command.
const changeTimeout = 30 * time.Second

// A secureRequest is what "secure" asks of a node. Its zero value only asks for the state.
type secureRequest struct {
	Grant    *grant `json:"grant,omitempty"` // for a node without a policy
	Stage    string `json:"stage,omitempty"` // the least that it must reach, if Apply is set
	Close    bool   `json:"close,omitempty"`
	Apply    bool   `json:"apply,omitempty"`
	Closed   bool   `json:"closed,omitempty"`   // all nodes are, so it may admit others
	Password string `json:"password,omitempty"` // the admin's new one

	Ask    bool                    `json:"ask,omitempty"` // would Apply restart the node?
	Change *cluster.SecurityChange `json:"change,omitempty"`
	Step   bool                    `json:"step,omitempty"`  // take the steps that are due now
	Renew  bool                    `json:"renew,omitempty"` // replace the certificate
}

// A nodeState is the answer to a secureRequest.
type nodeState struct {
	Ready   bool    `json:"ready"` // the node serves clients, with the policy that it has saved
	Open    bool    `json:"open"`
	Clients []visit `json:"clients"`

	// Hosts are the names that its certificate needs. A node of v0.5.0 leaves out these fields.
	Hosts []string `json:"hosts,omitempty"`
	// Pending means that the node needs a restart for a request with Ask or Apply.
	Pending     bool `json:"pending,omitempty"`
	HasPolicy   bool `json:"hasPolicy,omitempty"`
	HasPassword bool `json:"hasPassword,omitempty"` // that of the admin
	// Outdated means that the policy has changed since the base of the request's change.
	Outdated bool              `json:"outdated,omitempty"`
	Record   *cluster.Security `json:"record,omitempty"`
	// Credentials answers Step. Its version is one that the step has applied.
	Credentials *report.SecurityPolicy `json:"credentials,omitempty"`
}

// isOld reports whether the node runs an earlier release.
func (s *nodeState) isOld() bool { return s.Hosts == nil }

// Secure serves enroll.OpSecure on a running node. restart asks for a restart in place, and returns
// why that is impossible. Calls must not overlap.
func (n *Node) Secure(payload []byte, ready bool, restart func() error) ([]byte, error) {
	var p secureRequest
	if err := json.Unmarshal(payload, &p); err != nil {
		return nil, err
	}
	state := nodeState{Ready: ready, Open: n.Policy == nil || n.Policy.open()}
	if err := n.serveCredentials(&p, &state); err != nil {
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
	state.Hosts = saved.hosts()
	state.Record = n.record()
	if saved.Policy != nil {
		if err := saved.advance(&p); err != nil {
			return nil, err
		}
		state.HasPolicy = true
		state.HasPassword = saved.exists(passwordFile)
		state.Clients, _ = saved.visits() // a damaged record starts again
		state.Pending = saved.Policy.Stage != stageSaved &&
			(!reflect.DeepEqual(saved.Policy, n.Policy) ||
				!bytes.Equal(saved.settingsSum(), n.settingsSum()))
	}
	if p.Apply && state.Pending {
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

// serveCredentials runs the parts of a request that need the node's keeper.
func (n *Node) serveCredentials(p *secureRequest, state *nodeState) error {
	if p.Change == nil && !p.Step && !p.Renew {
		return nil
	}
	var keeper *credentials.Keeper
	if n.live != nil {
		keeper = n.live.store.Keeper()
	}
	if keeper == nil {
		return errors.New(`it is not secured yet: run "oncelog secure apply"`)
	}
	ctx, cancel := context.WithTimeout(context.Background(), changeTimeout)
	defer cancel()
	switch {
	case p.Change != nil:
		err := keeper.Change(ctx, *p.Change)
		state.Outdated = credentials.IsOutdated(err)
		if state.Outdated {
			return nil
		}
		return err
	case p.Renew:
		return keeper.Renew(ctx)
	}
	applied := n.live.store.StoredVersion()
	_ = keeper.Step(ctx) // The description has the error.
	d, err := n.live.store.Describe(keeper.BucketKey())
	d.Version = applied
	state.Credentials = &d.SecurityPolicy
	return err
}

// advance gives the node what p asks for, and saves its policy if p applies it. A policy never
// becomes more open.
func (n *Node) advance(p *secureRequest) error {
	if p.Password != "" {
		if err := n.write(passwordFile, []byte(p.Password+"\n"), secret); err != nil {
			return err
		}
		if n.live != nil {
			n.live.mu.Lock()
			defer n.live.mu.Unlock()
			n.live.password = ""
			n.live.outdated = false
		}
		return n.writeClientFiles()
	}
	if p.Closed && !n.Policy.open() {
		return n.fsys.RemoveAll(n.path(closingFile))
	}
	if !p.Apply && !p.Ask {
		return nil
	}
	if slices.Index(stages, p.Stage) > slices.Index(stages, n.Policy.Stage) {
		n.Policy.Stage = p.Stage
	}
	n.Policy.KeepOpen = n.Policy.KeepOpen && !p.Close
	if !p.Apply {
		return nil
	}
	return n.writeJSON(policyFile, n.Policy)
}
