package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/internal/enroll"
	"oncelog/protocol"
	"oncelog/security/setup"
)

// podRetry separates a pod's attempts to find its cluster.
const podRetry = 500 * time.Millisecond

func podCommand() command {
	return command{
		name:    "pod",
		usage:   "--hosts PATTERN --dir DIR [flags] [FILE]",
		summary: "run the broker as a pod of the Helm chart",
		details: `The node's id is the number at the end of the variable POD_NAME. An empty pod
joins the others with join.secret, in the place of an earlier disk if there was
one. Pod 0 forms a secured cluster only if all pods answer and all are empty.

A pod that was removed idles. A later pod with another POD_UID moves the old
data directory aside, and joins anew.

DIR has the files replicas, ca.key, ca.crt and admin-password.`,
		setup: setupPod,
	}
}

// A pod prepares the data directory of one node of a StatefulSet.
type pod struct {
	source     source
	log        *slog.Logger
	id         int32
	uid        string
	hosts, dir string
	names      []string
}

func setupPod(p *process, fs *flag.FlagSet) func([]string) int {
	var f serveFlags
	var pd pod
	f.define(p, fs)
	fs.StringVar(&pd.hosts, "hosts", "", "the `PATTERN` of the pods' names, with {} for the number")
	listFlag(fs, &pd.names, "name",
		"another `NAME` for its certificate, such as that of the service")
	fs.StringVar(&pd.dir, "dir", "", "the `DIR` with what all pods share")
	return func(args []string) int {
		name := p.getenv("POD_NAME")
		number := name[strings.LastIndex(name, "-")+1:]
		log, err := p.openLog(f.logLevel, f.logFormat)
		err = errors.Join(err, f.takeFile(args))
		if err != nil {
			return p.usageError("%v", err)
		}
		pd.id, err = nodeArgument([]string{number})
		if err != nil {
			return p.usageError("POD_NAME must end in the number of the pod")
		}
		if !strings.Contains(pd.hosts, "{}") || pd.dir == "" {
			return p.usageError("expected --hosts with {}, and --dir")
		}
		pd.source = p.source(f.configFlags)
		pd.log = log.Logger
		pd.uid = p.getenv("POD_UID")
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
		err = pd.prepare(ctx)
		if interrupted := ctx.Err() != nil; interrupted {
			return 0
		}
		stop()
		if err == nil {
			err = p.execServe(f)
		}
		return p.fail(1, err)
	}
}

func (pd *pod) host(id int32) string {
	return strings.ReplaceAll(pd.hosts, "{}", strconv.Itoa(int(id)))
}

// prepare returns nil once the directory is a member's.
func (pd *pod) prepare(ctx context.Context) error {
	n, err := pd.source.load(nil)
	if err != nil {
		return err
	}
	home := n.Config.MetadataHome()
	secret := n.Config.String("join.secret")
	if len(secret) < setup.MinSecretLen || len(n.Config.ControllerListeners()) == 0 {
		return fmt.Errorf("a pod needs a controller listener, and a join.secret of %d characters",
			setup.MinSecretLen)
	}
	mark := filepath.Clean(home) + ".pod" // the last pod that has started the node
	if last, _ := os.ReadFile(mark); n.CheckRemoved() != nil && string(last) == pd.uid {
		pd.log.Info("idling, because this node has been removed; to let it join anew, delete " +
			"the pod")
		<-ctx.Done()
		return nil
	}
	if n.CheckRemoved() != nil {
		aside := filepath.Clean(home) + ".removed"
		pd.log.Info("this node was removed, and joins anew", "oldData", aside)
		if err := errors.Join(os.RemoveAll(aside), os.Rename(home, aside)); err != nil {
			return err
		}
		return pd.prepare(ctx)
	}
	if err := os.WriteFile(mark, []byte(pd.uid), 0o644); err != nil {
		return err
	}
	if joined, err := n.Joined(nil); joined || err != nil {
		return err
	}
	for last := ""; ctx.Err() == nil; {
		waiting, err := pd.attempt(ctx, n, secret)
		if waiting == nil || err != nil {
			return err
		}
		if waiting.Error() != last {
			last = waiting.Error()
			pd.log.Info("waiting for the cluster", "why", last)
		}
	}
	return ctx.Err()
}

// attempt asks the other pods, and joins or founds if it can. Otherwise it returns why it waits.
func (pd *pod) attempt(ctx context.Context, n *setup.Node, secret string) (waiting, err error) {
	text, err := config.ReadText(filepath.Join(pd.dir, "replicas"))
	replicas, _ := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || replicas < 1 || replicas > 100 {
		return nil, errors.Join(err, fmt.Errorf("%s/replicas must hold 1 to 100", pd.dir))
	}
	stop, err := answerEmpty(n.Config, secret)
	if err != nil {
		return nil, err
	}
	defer stop()
	port := strconv.Itoa(int(n.Config.ControllerListeners()[0].Port))
	var members []string
	for id := range int32(replicas) {
		if id == pd.id {
			continue
		}
		address := net.JoinHostPort(pd.host(id), port)
		if err := probePod(ctx, address, secret); err == nil {
			members = append(members, address)
		} else if err != errEmptyPod {
			waiting = fmt.Errorf("pod %d at %s: %w", id, address, err)
		}
	}
	switch {
	case members != nil:
		stop() // the cluster calls back on this port
		_, waiting = n.Join(ctx, setup.JoinOptions{
			Addresses: members, Secret: secret, Host: pd.host(pd.id), NodeID: pd.id, Replace: true,
			OwnSettings: true, Names: pd.names,
		})
		if waiting == nil {
			pd.log.Info("joined the cluster", "node", pd.id)
			return nil, nil
		}
	case waiting == nil && pd.id == 0:
		pd.log.Info("forming a cluster, because all pods are empty", "pods", replicas)
		return nil, pd.found(n)
	case waiting == nil:
		waiting = errors.New("pod 0 has not formed it yet")
	}
	wait(ctx, podRetry)
	return waiting, nil
}

func (pd *pod) found(n *setup.Node) error {
	var files [3]string
	for i, name := range []string{"ca.key", "ca.crt", "admin-password"} {
		var err error
		files[i], err = config.ReadText(filepath.Join(pd.dir, name))
		if err != nil {
			return err
		}
	}
	o := setup.JoinOptions{NodeID: pd.id, Host: pd.host(pd.id), Names: pd.names}
	return n.Found(o, []byte(files[0]+"\n"+files[1]), strings.TrimSpace(files[2]))
}

var errEmptyPod = enroll.Refusal("the pod is empty")

// probePod returns nil if a member answers at an address.
func probePod(ctx context.Context, address, secret string) error {
	client, err := setup.Dial(ctx, address, enroll.NewKey(secret))
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.Call(ctx, enroll.Request{Op: enroll.OpLayout})
	return err
}

// answerEmpty tells the pods that know the secret that this one is empty, until stop is called.
// That may be called more than once.
func answerEmpty(cfg *config.Broker, secret string) (stop func(), err error) {
	l, err := net.Listen("tcp", cfg.ControllerListeners()[0].Address())
	if err != nil {
		return nil, err
	}
	server := &enroll.Server{
		Lookup: func(string) (enroll.Verifier, error) {
			return enroll.NewKey(secret).Verifier, nil
		},
		Handle: func(context.Context, net.Addr, string, *enroll.Request) (enroll.Response, error) {
			return enroll.Response{}, errEmptyPod
		},
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			running.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(ctx, func() { conn.Close() })()
				conn.SetReadDeadline(time.Now().Add(stopTimeout))
				var magic [len(protocol.EnrollMagic)]byte
				if _, err := io.ReadFull(conn, magic[:]); err == nil {
					_ = server.Serve(ctx, conn)
				}
			})
		}
	})
	return func() {
		cancel()
		l.Close()
		running.Wait()
	}, nil
}
