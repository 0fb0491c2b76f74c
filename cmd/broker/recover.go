package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"oncelog/cluster"
	"oncelog/internal/bucket"
	"oncelog/internal/prose"
	"oncelog/server"
)

func clusterRecoverCommand() command {
	return command{
		name:    "cluster recover",
		usage:   "[flags] [FILE]",
		summary: "revive a cluster whose majority of voters is gone for good",
		details: `Stop one surviving controller, leave all other survivors running, and run this
with the stopped one's settings. It asks the others, names a better node if
there is one, and prints what may be lost. The node then becomes the only voter,
and the voters that are lost can never return.

A node is lost only if nothing answers at its addresses. If a name no longer
resolves, or something else has taken the address, name the node with --lost.

If the disks of voters have gone back in time, this keeps the metadata of the
node on which it runs.

A node at another address needs --moved, or --drill if it is a copy on which you
practice. A drill needs a dynamic quorum and no bucket, and calls no other node.

Each partition continues with the longest surviving log. Start the node, and add
others with "oncelog invite". Without a terminal, it needs --yes.`,
		setup: setupClusterRecover,
	}
}

type recoverFlags struct {
	configFlags
	lost                 []string
	recoveryKey          string
	dryRun, moved, drill bool
	yes, asJSON          *bool
}

func setupClusterRecover(p *process, fs *flag.FlagSet) func([]string) int {
	var f recoverFlags
	f.define(fs)
	fs.BoolVar(&f.dryRun, "dry-run", false, "print what may be lost, and change nothing")
	listFlag(fs, &f.lost, "lost", "give up node `ID` even if its addresses are not silent")
	fs.BoolVar(&f.moved, "moved", false, "this disk has moved here, and takes its cluster's place")
	fs.BoolVar(&f.drill, "drill", false, "this is a copy: go on alone, and leave the cluster alone")
	pathFlag(fs, &f.recoveryKey, "recovery-key", recoveryKeyUsage+", if this node lacks it")
	f.yes = yesFlag(fs)
	f.asJSON = jsonFlag(fs)
	return func(args []string) int {
		if err := f.takeFile(args); err != nil {
			return p.usageError("%v", err)
		}
		o, err := f.options()
		if err != nil {
			return p.usageError("%v", err)
		}
		err = p.recoverCluster(&f, o)
		if f.dryRun && errors.Is(err, errDeclined) {
			return 0
		}
		return p.exit(err)
	}
}

func (f *recoverFlags) options() (o cluster.RecoveryOptions, err error) {
	switch {
	case f.drill && (f.moved || f.lost != nil):
		return o, errors.New("--drill goes with neither --moved nor --lost")
	case f.drill:
		o.Origin = cluster.Drill
	case f.moved:
		o.Origin = cluster.Moved
	}
	for _, text := range strings.FieldsFunc(strings.Join(f.lost, ","), isSeparator) {
		id, err := nodeArgument([]string{text})
		if err != nil {
			return o, fmt.Errorf("--lost: %w", err)
		}
		o.Lost = append(o.Lost, id)
	}
	return o, nil
}

func (p *process) recoverCluster(f *recoverFlags, recovery cluster.RecoveryOptions) error {
	n, err := p.locateOwn(f.configFlags).load(nil)
	if err == nil {
		n, err = n.InForce()
	}
	switch {
	case err != nil:
		return err
	case n.Running():
		return errors.New("this node is running: stop it, and leave the others running")
	case n.ClusterID() == "":
		return fmt.Errorf("%s holds no node: pass its settings", n.DataDir())
	case !n.Clustered():
		return errors.New("this is a single node, which needs no majority")
	}
	o := server.Options{Config: n.Config, Logger: slog.New(slog.DiscardHandler)}
	o.KeepOpen, o.DialOpen = n.Transition()
	recoveryKey, err := readRecoveryKey(f.recoveryKey)
	if err == nil && n.Policy != nil {
		o.Credentials.Store, err = n.Credentials()
	}
	if err != nil {
		return err
	}
	bucketKeys, _ := bucket.ReadKeys(n.Config) // A start reports the error.
	confirm := func(r *cluster.Recovery) error { return p.confirmRecovery(f, r) }
	signs := true
	err = asOwner(n.DataDir(), func() error {
		err := server.RecoverWith(context.Background(), o, recovery, confirm)
		if err == nil && n.Policy != nil {
			signs, err = n.RecoverAuthority(recoveryKey, bucketKeys)
		}
		return err
	})
	if err == nil && !signs {
		p.notef(`This node lacks the authority's key. Unless another node has it, put ca.key back, ` +
			`or run "oncelog secure rotate authority" before a node joins.`)
	}
	if err == nil {
		p.notef("Node %d is now the only voter. Start it.", n.Config.NodeID())
	}
	return err
}

// confirmRecovery prints r, and returns nil if the operator wants it.
func (p *process) confirmRecovery(f *recoverFlags, r *cluster.Recovery) error {
	switch err := p.show(*f.asJSON, r, func(w io.Writer) { printRecovery(w, r) }); {
	case err != nil:
		return err
	case f.dryRun:
		return errDeclined
	case *f.yes:
		return nil
	case !p.interactive():
		return fmt.Errorf("%w: pass --yes to go on", errDeclined)
	case r.Drill:
		return p.confirm("Is this a copy of node %d?", r.Node)
	case len(r.Lost) == 0:
		return p.confirm("Keep the metadata of node %d?", r.Node)
	}
	return p.confirm("Give up node %s for good?", nodesCell(r.Lost))
}

func isSeparator(r rune) bool { return r == ',' || r == ' ' }

func printRecovery(w io.Writer, r *cluster.Recovery) {
	say := func(format string, args ...any) {
		fmt.Fprintln(w, prose.Wrap("- ", prose.Sprintf(format, args...)))
	}
	if r.Drill {
		printLine(w, "This copy of node %d becomes a cluster of its own, with the same cluster "+
			"id. Keep the clients and nodes of the original away from it.", r.Node)
	} else if len(r.Lost) == 0 {
		printLine(w, "Node %d becomes the only voter.", r.Node)
	} else {
		printLine(w, "Node %d becomes the only voter, and gives up node %s. If one of those is "+
			"only stopped, start it instead.", r.Node, nodesCell(r.Lost))
	}
	for _, s := range r.Reasons {
		say("Node %d counts as lost, because %s.", s.Node, s.Reason)
	}
	printLine(w, "What may be lost:")
	say("Changes after entry %d of the metadata: topics, settings, users and rights, even "+
		"if a broker has learned of them.", r.Index)
	if len(r.Overruled) > 0 {
		say("The changes and records that node %s has taken since its metadata and this node's "+
			"have parted. Its replicas are copied again, and the old files stay as "+
			"strays. Other nodes may have had that history too, so run "+
			`"oncelog cluster verify" later.`,
			nodesCell(r.Overruled))
	}
	if len(r.Overruled) > 0 && len(r.Behind) > 0 {
		say("Where this history's replicas have fallen behind, the side with more records stays.")
	}
	say("The latest records and offsets of any partition whose surviving replicas had fallen " +
		"behind, and with them parts of transactions.")
	if len(r.Behind) > 0 {
		say("%s are known to have fallen behind: %s.", prose.Count(len(r.Behind), "partition"),
			prose.Abridge(r.Behind))
	}
	if len(r.Gone) > 0 {
		say("All records of %s without a surviving replica: %s. They stay offline until you "+
			"delete their topic, or an empty node takes the id of a lost one.",
			prose.Count(len(r.Gone), "partition"), prose.Abridge(r.Gone))
	}
	if r.Shrunk > 0 {
		printLine(w, "%s continue with fewer replicas, until nodes join%s.",
			prose.Count(r.Shrunk, "partition"),
			map[bool]string{false: ` and you run "oncelog replicas --all 3"`}[r.Managed])
	}
	if len(r.Awaited) > 0 {
		printLine(w, `Node %s does not answer either. Its partitions wait for it, or for `+
			`"oncelog cluster replace ID --force".`, nodesCell(r.Awaited))
	}
}
