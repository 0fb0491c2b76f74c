package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/enroll"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/security/setup"
	"oncelog/survey"
	"oncelog/tools"
)

func inviteCommand() command {
	return command{
		name:    "invite",
		usage:   "[flags] [FILE]",
		summary: "print a token with which other nodes join this broker",
		details: `A single node first restarts in place as a cluster of one, and listens for other
nodes. Its clients go on. The cluster becomes managed: with three nodes every
topic gets three replicas, and all three are voters. See "oncelog help join".

The token is a secret: whoever has it can become a node, and read everything.
The user needs ALTER on the cluster.

Examples:
    oncelog invite --host kafka-1.example.org
    oncelog invite --uses 5 --ttl 24h
    oncelog invite --list`,
		setup: setupInvite,
	}
}

// An invitation is one run of the command "invite".
type invitation struct {
	*process
	target       target
	host, revoke string
	ttl          time.Duration
	uses         int
	open, list   bool
	asJSON       *bool
}

func setupInvite(p *process, fs *flag.FlagSet) func([]string) int {
	v := &invitation{process: p}
	v.target.define(fs)
	fs.StringVar(&v.host, "host", "",
		"the `NAME` or address under which other machines reach this "+
			"single node; by default that of its network")
	durationVar(fs, &v.ttl, "ttl", time.Hour,
		"the token expires after this `DURATION` (default 1h)")
	fs.IntVar(&v.uses, "uses", 2, "at most `N` nodes can join with it (default 2)")
	fs.BoolVar(&v.open, "open", false, "open a broker without security to the network")
	fs.BoolVar(&v.list, "list", false, "list the invitations")
	fs.StringVar(&v.revoke, "revoke", "", "revoke the invitation with this `ID`, or of this token")
	v.asJSON = jsonFlag(fs)
	return func(args []string) int {
		err := errors.Join(v.target.takeFile(args),
			exclusive(fs, "list revoke uses", "list revoke ttl"))
		if err != nil {
			return p.usageError("%v", err)
		}
		if v.uses < 1 || v.ttl <= 0 || v.ttl > 366*24*time.Hour {
			return p.usageError("--uses must be at least 1, and --ttl between a second and a year")
		}
		v.target.changes = !v.list
		switch {
		case v.list:
			return p.exit(v.target.withAdmin(p, v.printList))
		case given(fs, "revoke"):
			return p.exit(v.target.withAdmin(p, v.revokeOne))
		}
		if err := v.target.withAdmin(p, v.becomeCluster); err != nil {
			return p.exit(err)
		}
		return p.exit(v.target.withAdmin(p.quiet(), v.create))
	}
}

// becomeCluster restarts a single node on this machine as a member.
func (v *invitation) becomeCluster(ctx context.Context, admin tools.Admin) error {
	n := v.target.node
	if n != nil {
		if err := n.CheckInvite(); err != nil {
			return err
		}
	}
	switch _, err := describeCluster(ctx, admin.Cluster(), ""); {
	case err == nil && v.host != "":
		v.notef("Note: --host has no effect, because this node is a cluster already.")
		return nil
	case err != errSingle:
		return err
	case n == nil:
		return errors.New("this is a single node: run this on its machine, without an address")
	case n.Policy == nil && n.Private() && !v.open:
		return errors.New(`anyone who reaches this broker could then use it: run ` +
			`"oncelog secure" and "oncelog secure apply" first, or pass --open`)
	}
	broker, _ := runningProcess(n)
	if broker == nil {
		return errors.New("cannot find the broker's process: run this as its user, from its " +
			"directory")
	}
	var undo func()
	err := asOwner(n.DataDir(), func() (err error) {
		undo, err = n.BecomeMember(v.host)
		return err
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*stopTimeout)
	defer cancel()
	err = n.Restart(ctx, broker.restart, broker.alive, func() bool {
		return v.target.withAdmin(v.quiet(), func(ctx context.Context, admin tools.Admin) error {
			_, err := describeCluster(ctx, admin.Cluster(), "")
			return err
		}) == nil
	})
	if errors.Is(err, setup.ErrUnchanged) {
		undo()
	}
	return err
}

func (v *invitation) create(ctx context.Context, admin tools.Admin) error {
	const maxAddresses = 3
	c := admin.Cluster()
	m, err := describeCluster(ctx, c, "")
	if err != nil {
		return err
	}
	cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx,
		survey.At(c, survey.AnyNode))
	if err != nil {
		return err
	}
	var addresses []string
	for _, voters := range []bool{true, false} {
		for _, n := range m.Nodes {
			if n.Voter == voters && n.Broker && n.Up && n.State == "" &&
				len(addresses) < maxAddresses {
				addresses = append(addresses, n.Address)
			}
		}
	}
	if addresses == nil {
		return errors.New("no broker is up that could admit a node")
	}
	token := enroll.NewToken(cluster.ClusterID, addresses)
	verifier := token.Key().Verifier
	inv := report.Invitation{
		ID: verifier.ID(), Verifier: verifier, Uses: v.uses,
		Expires: time.Now().Add(v.ttl + time.Second).UTC().Truncate(time.Second), // never early
	}
	err = survey.Command(ctx, c, report.Command{Op: report.OpInvite, Invitation: inv})
	if err != nil {
		return err
	}
	result := map[string]any{
		"token": token.Encode(), "id": inv.ID, "expires": inv.Expires, "uses": inv.Uses,
		"addresses": addresses,
	}
	return v.show(*v.asJSON, result, func(w io.Writer) {
		printLine(w, "The cluster accepts nodes at %s. Within %s, run this on up to %s:",
			strings.Join(addresses, ", "), roundDuration(v.ttl), prose.Count(v.uses, "new node"))
		printLine(w, "    oncelog join %s", token.Encode())
		if len(m.Nodes) < 3 {
			printLine(w, "With three nodes, every topic gets 3 replicas and min.insync.replicas "+
				"becomes 2.")
		}
	})
}

// roundDuration formats d without zero minutes or seconds.
func roundDuration(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}

func (v *invitation) printList(ctx context.Context, admin tools.Admin) error {
	m, err := survey.DescribeManagement(ctx, admin.Cluster(), "")
	if err != nil {
		return err
	}
	return v.show(*v.asJSON, map[string]any{"invitations": m.Invitations}, func(w io.Writer) {
		printRow(w, "ID", "EXPIRES", "USES LEFT", "STATE")
		for _, inv := range m.Invitations {
			states := []string{"revoked", "expired", "used", "valid"}
			expired := time.Now().After(inv.Expires)
			state := slices.Index([]bool{inv.Revoked, expired, inv.Uses == 0, true}, true)
			printRow(w, inv.ID, inv.Expires.Local().Format(time.DateTime), strconv.Itoa(inv.Uses),
				states[state])
		}
	})
}

func (v *invitation) revokeOne(ctx context.Context, admin tools.Admin) error {
	if token, err := enroll.ParseToken(v.revoke); err == nil {
		v.revoke = token.Key().Verifier.ID()
	} else if len(v.revoke) > 16 { // do not send what may be most of a token
		return err
	}
	err := survey.Command(ctx, admin.Cluster(),
		report.Command{Op: report.OpRevoke, Invitation: report.Invitation{ID: v.revoke}})
	if err != nil {
		return err
	}
	return v.show(*v.asJSON, map[string]any{"revoked": v.revoke}, func(w io.Writer) {
		fmt.Fprintf(w, "Revoked the invitation %s. Nodes that have joined stay.\n", v.revoke)
	})
}
