package survey

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"maps"
	"slices"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// ChangePassword sets a user's password, and keeps the previous one valid for overlap.
func ChangePassword(
	ctx context.Context, c Cluster, user, password string, overlap time.Duration,
) error {
	change := report.PasswordChange{User: user, OverlapMillis: max(overlap.Milliseconds(), 1)}
	send := func() (salts []report.Salted, err error) {
		cmd := report.Command{Op: report.OpPassword}
		cmd.Payload, _ = json.Marshal(change) // Every field can be encoded.
		err = command(ctx, c, cmd, &salts)
		return salts, err
	}
	salts, err := send()
	if err != nil {
		return err
	}
	const maxIterations = 16384
	hashes := map[int8]func() hash.Hash{1: sha256.New, 2: sha512.New}
	for _, s := range salts {
		h := hashes[s.Mechanism]
		if h == nil || s.Iterations > maxIterations {
			return errors.New("the broker's response is malformed")
		}
		s.Password, err = pbkdf2.Key(h, password, s.Salt, int(s.Iterations), h().Size())
		if err != nil {
			return err
		}
		change.Salted = append(change.Salted, s)
	}
	_, err = send()
	return err
}

// DescribeSecurity returns the reports of the brokers that answer, in the order of their ids.
func DescribeSecurity(ctx context.Context, c Cluster) (all []report.Security) {
	// A node of an earlier release has no such report.
	reports, _, _ := Reports[report.Security](ctx, c, report.KindSecurity, "")
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		all = append(all, reports[id])
	}
	return all
}

// OldLogins merges the clients of old passwords of all nodes.
func OldLogins(nodes []report.Security) (all []report.OldLogin) {
	index := map[[2]string]int{}
	for _, n := range nodes {
		for _, l := range n.OldLogins {
			i, seen := index[[2]string{l.User, l.Address}]
			if !seen {
				index[[2]string{l.User, l.Address}] = len(all)
				all = append(all, l)
				continue
			}
			all[i].Connections += l.Connections
			if l.Last.After(all[i].Last) {
				all[i].Last = l.Last
			}
		}
	}
	slices.SortFunc(all, func(a, b report.OldLogin) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Address, b.Address))
	})
	return all
}

// A SecurityConcern is something about credentials that an operator should act on. Its texts are
// whole sentences, and safe to print.
type SecurityConcern struct {
	Node         int32 // AnyNode for the whole cluster
	Grave        bool  // clients fail already
	Note         bool  // nothing is wrong, but the operator should know
	Text, Remedy string
}

// noticeOf returns how long before its end a certificate is a concern. That is later than its usual
// renewal, at two thirds of its life.
func noticeOf(c report.Certificate) time.Duration {
	life := c.NotAfter.Sub(c.NotBefore)
	return max(life/10, min(life/5, 30*24*time.Hour))
}

// SecurityConcerns judges the reports of the nodes. Each concern is listed once.
func SecurityConcerns(nodes []report.Security) (all []SecurityConcern) {
	for _, n := range nodes {
		for _, c := range slices.Concat(certificateConcerns(n), policyConcerns(n)) {
			if !slices.Contains(all, c) {
				all = append(all, c)
			}
		}
	}
	return all
}

func certificateConcerns(n report.Security) (all []SecurityConcern) {
	for _, c := range n.Certificates {
		left := c.NotAfter.Sub(n.Time)
		if left > noticeOf(c) {
			continue
		}
		concern := SecurityConcern{Node: n.Node, Grave: left <= 0 && !c.Authority}
		name := fmt.Sprintf("The certificate %q of node %d", c.Subject, n.Node)
		concern.Remedy = "Replace its file; the node reloads it."
		generated := n.Policy != nil && n.Policy.Generated
		switch {
		case generated && slices.Contains(n.Policy.Authorities, c.Subject):
			concern.Node = AnyNode
			concern.Grave = left <= 0 && c.Subject == n.Policy.Authorities[n.Policy.Issuer]
			name = fmt.Sprintf("The authority %q", c.Subject)
			concern.Remedy = "Run oncelog secure rotate authority."
		case generated && slices.Contains(n.Policy.Authorities, c.Issuer):
			concern.Remedy = "Run oncelog secure renew."
		}
		verb := "expires"
		if left <= 0 {
			verb = "has expired"
		}
		concern.Text = fmt.Sprintf("%s %s at %s.", name, verb,
			c.NotAfter.UTC().Format(time.RFC3339))
		all = append(all, concern)
	}
	return all
}

func policyConcerns(n report.Security) (all []SecurityConcern) {
	p := n.Policy
	if p == nil {
		return nil
	}
	add := func(note bool, text, remedy string) {
		all = append(all, SecurityConcern{Node: AnyNode, Note: note, Text: text, Remedy: remedy})
	}
	if p.Problem != "" {
		all = append(all, SecurityConcern{
			Node: n.Node, Remedy: "It keeps trying.",
			Text: fmt.Sprintf("Node %d cannot keep its credentials: %s.", n.Node,
				prose.Visible(p.Problem)),
		})
	}
	switch {
	case p.Clustered && p.Version == 0:
		add(false, "The nodes share one password, and each has the policy only in its files.",
			"Once all are upgraded, run oncelog secure apply.")
	case p.Shared:
		add(false, "One password still admits every node, also one that was removed.",
			"Once no node needs a copy of the directory secure, run oncelog secure retire.")
	}
	switch {
	case p.Stolen && len(p.Authorities) == 2:
		add(false, "A node whose key was revoked may have the keys of both authorities.",
			"End this rotation with --undo or --finish, and begin another.")
	case p.Stolen:
		add(false, "A node whose key was revoked may have the authority's key.",
			"Run oncelog secure rotate authority.")
	case len(p.Authorities) == 2 && p.Issuer == 0:
		add(false, "A new authority is ready, and the old one still signs.",
			"Restart every client with the new ca.pem, and run oncelog secure rotate authority "+
				"--switch.")
	case len(p.Authorities) == 2:
		add(false, "The new authority signs, and ca.pem still has the old one.",
			"Unless oncelog clients lists one that fails, run oncelog secure rotate authority "+
				"--finish.")
	case p.Exposed:
		add(true, "A former node has had the authority's key. Its disk may still have that, "+
			"and the admin's password.", "Unless that disk is erased, run oncelog user passwd "+
			"admin, and oncelog secure rotate authority.")
	}
	return all
}
