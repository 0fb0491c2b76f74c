package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"oncelog/internal/credentials"
	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/security/setup"
	"oncelog/survey"
	"oncelog/tools"
)

// rotate runs a change as the owner of the node's files, and prints the status. left is the format
// for the nodes that the change returns, and done follows the status.
func (p *process) rotate(
	n *setup.Node, change func(context.Context) ([]int32, error), left, done string,
) error {
	var ids []int32
	err := asOwner(n.DataDir(), func() (err error) {
		ids, err = change(context.Background())
		return err
	})
	if err != nil {
		return err
	}
	p.publishCredentials(n)
	var names []string
	for _, id := range ids {
		names = append(names, fmt.Sprint("node ", id))
	}
	if names != nil {
		p.notef(left, prose.Abridge(names))
	}
	if err := n.PrintStatus(p.stdout, "oncelog"); err != nil {
		return err
	}
	fmt.Fprintf(p.stdout, "\n%s\n", done)
	return nil
}

// publishCredentials returns once the bucket has the present credentials. Until then, a restore
// would bring the earlier ones back.
func (p *process) publishCredentials(n *setup.Node) {
	if !n.Running() || n.Config.String("remote.log.storage.url") == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	store, err := n.Connect(ctx, nil)
	if running, ok := store.(tools.Admin); err == nil && ok {
		defer running.Close()
		_, err = survey.RequestBackup(ctx, running.Cluster(), report.BackupCatalog)
	}
	if err != nil {
		p.notef(`Warning: the bucket does not have this change yet, so a restore would undo it `+
			`(%v). The cluster keeps trying; "oncelog backup now" succeeds once it has.`, err)
	}
}

func secureRetireCommand() command {
	return command{
		name:    "secure retire",
		usage:   "[flags] [FILE]",
		summary: "end the password that all nodes of a cluster share",
		details: `A cluster has one if it was secured by v0.5.0, or by copying the directory
"secure". All nodes must be up; none restarts. From then on, only a node's own
key admits it, and a new node needs "oncelog invite" and "oncelog join".

The other nodes delete their copies of the admin's password. Their files
admin.properties and admin.conf get a login that ends when the node leaves.
Earlier disks and copies still have that password and the authority's key, so
rotate those too.`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			return p.onSecured(fs, func(_ source, n *setup.Node) error {
				return p.rotate(n, func(ctx context.Context) ([]int32, error) {
					return nil, n.Retire(ctx)
				}, "", `The shared password has ended. If an earlier disk or copy may be in other `+
					`hands, run "oncelog user passwd admin" and "oncelog secure rotate authority".`)
			})
		},
	}
}

func rotateNodesCommand() command {
	return command{
		name:    "secure rotate nodes",
		usage:   "[flags] [FILE]",
		summary: "replace the keys with which the nodes log in to each other",
		details: `Every copy of a node's disk then stops being that node. No node restarts. A node
that is down replaces its key when it returns, and the old one is valid until
then. The key of a node that leaves ends without this command.

A copy of a node's admin.properties ends too, unless it has admin's password.
So does a running command on such a node, such as consume --follow.`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			return p.onSecured(fs, func(_ source, n *setup.Node) error {
				return p.rotate(n, n.RotateNodes,
					`The old keys of these stay valid until you start them, or run "oncelog `+
						`secure revoke": %s.`, "Each node that is up has a new key.")
			})
		},
	}
}

func secureRevokeCommand() command {
	return command{
		name:    "secure revoke",
		usage:   "--node ID [flags] [FILE]",
		summary: "end the key of a node whose disk may be stolen",
		details: `The key and its connections end at once, whatever replicas the node has. So do
all invitations, the delegation tokens of the nodes' logins, the recovery key,
and a password that the nodes still share.

The node stays a member. Replace or remove it as any other that is down. If its
disk turns up, "oncelog join" on it gives it a new key and keeps its data.`,
		setup: setupSecureRevoke,
	}
}

func setupSecureRevoke(p *process, fs *flag.FlagSet) func([]string) int {
	r := setup.Revocation{Node: -1}
	fs.Func("node", "the `ID` of the node", func(text string) error {
		id, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return errors.New("expected the id of a node")
		}
		r.Node = int32(id)
		return nil
	})
	fs.BoolVar(&r.Force, "force", false, "do so even if the node is running, or has left")
	return p.onSecured(fs, func(_ source, n *setup.Node) error {
		if r.Node < 0 {
			return argumentError{errors.New("expected --node ID")}
		}
		err := p.rotate(n, func(ctx context.Context) ([]int32, error) {
			return nil, n.Revoke(ctx, r)
		}, "", fmt.Sprintf(afterRevocation, r.Node))
		if errors.Is(err, setup.ErrRunning) {
			return fmt.Errorf(`%w: pass --force if a thief runs it, or else run "oncelog secure `+
				`rotate nodes", which ends each copy of its key`, err)
		}
		return err
	})
}

const afterRevocation = `The key of node %d has ended, and all invitations are revoked. Next:
    oncelog user passwd admin
    oncelog cluster; oncelog user list    # for what the thief may have added
    oncelog secure rotate recovery-key --out FILE    # if you have a bucket
    oncelog secure rotate authority`

func rotateAuthorityCommand() command {
	return command{
		name:    "secure rotate authority",
		usage:   "[flags] [FILE]",
		summary: "replace the generated certificate authority, in three steps",
		details: `No node restarts, and no client fails that has the new file:

 1. Without a flag, it adds an authority. Give every client the file ca.pem,
    which now has both, and restart it. It replaces USER-ca.pem. A keystore
    needs both certificates. Append ca.properties to a Java file that has the
    setting ssl.truststore.certificates.
 2. With --switch, the nodes get certificates from the new one. They end the
    connections of clients, which reconnect.
 3. With --finish, it drops the old one. Give clients ca.pem again, so that they
    stop trusting it.

A broker cannot see which authorities a client trusts. After --switch, "oncelog
clients" lists those that fail, and --undo lets them connect again. A Java
client that has failed needs a restart.`,
		setup: setupRotateAuthority,
	}
}

func setupRotateAuthority(p *process, fs *flag.FlagSet) func([]string) int {
	steps := map[credentials.Step]*bool{
		credentials.Switch: fs.Bool("switch", false, "let the new authority sign"),
		credentials.Finish: fs.Bool("finish", false, "drop the old authority"),
		credentials.Undo:   fs.Bool("undo", false, "take back the last step before --finish"),
		credentials.Now: fs.Bool("now", false,
			"take all steps at once; clients fail until they have the new ca.pem"),
	}
	return p.onSecured(fs, func(_ source, n *setup.Node) error {
		if err := exclusive(fs, "switch finish undo now"); err != nil {
			return argumentError{err}
		}
		step := credentials.Begin
		for each, chosen := range steps {
			if *chosen {
				step = each
			}
		}
		return p.rotate(n, func(ctx context.Context) ([]int32, error) {
			return n.RotateAuthority(ctx, step)
		}, "These follow before they serve clients again: %s.", afterStep(step, n.Dir))
	})
}

func afterStep(step credentials.Step, dir string) string {
	switch step {
	case credentials.Switch:
		return `Clients reconnect now. Before --finish, check that "oncelog clients" lists none ` +
			`that fails.`
	case credentials.Undo:
		return "The last step is taken back."
	}
	return fmt.Sprintf("Give clients this file, and restart them: %s\n"+
		"It replaces USER-ca.pem. Import each of its certificates into a keystore.\n"+
		"To a Java file with ssl.truststore.certificates, append this one: %s",
		prose.Visible(filepath.Join(dir, credentials.TrustFile)),
		prose.Visible(filepath.Join(dir, setup.JavaTrustFile)))
}

func rotateRecoveryKeyCommand() command {
	return command{
		name:    "secure rotate recovery-key",
		usage:   "--out FILE [flags] [FILE]",
		summary: "create the key with which a restore keeps the authority",
		details: `The bucket gets the authority's key, encrypted for this one, at once. With
"oncelog restore --recovery-key", clients then keep their files, also if the
backup is older. Keep the file away from the nodes and the bucket.

An encrypted bucket needs no recovery key, because its own key serves as one.`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			var out string
			pathFlag(fs, &out, "out", "write the key to `FILE`, which must not exist")
			return p.onSecured(fs, func(_ source, n *setup.Node) error {
				if out == "" {
					return argumentError{errors.New("expected --out FILE")}
				}
				return p.createRecoveryKey(n, out)
			})
		},
	}
}

// createRecoveryKey writes the file first, so that no backup depends on a key that nobody has.
func (p *process) createRecoveryKey(n *setup.Node, name string) error {
	text, recipient := credentials.NewRecoveryKey()
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	attempted := false
	err = asOwner(n.DataDir(), func() (err error) {
		attempted, err = n.SetRecoveryKey(context.Background(), recipient)
		return err
	})
	switch {
	case err != nil && attempted:
		return fmt.Errorf("%w; run this again with another file than %s", err, name)
	case err != nil:
		return errors.Join(err, os.Remove(name))
	}
	p.publishCredentials(n)
	printLine(p.stdout, "Wrote %s. Move it to a safe place.", name)
	return nil
}
