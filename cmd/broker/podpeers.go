package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"oncelog/internal/enroll"
	"oncelog/internal/prose"
	"oncelog/protocol"
	"oncelog/security/setup"
)

// A peer is another pod, or an address of the service.
type peer struct {
	id      int32 // anyPod for an address of the service
	address string
	answer  error // nil from a member, and errEmptyPod from an empty pod

	node             int32             // of a member
	cluster          string            // the id of a member's cluster, if it knows that yet
	settings, shared map[string]string // of a member, and of its cluster
}

// anyPod is what a caller sends that expects no particular pod. It can equal pod 0's number,
// because no decision depends on whether pod 0 is empty.
const anyPod = 0

var errEmptyPod = enroll.Refusal("the pod is empty")

// A roll is what an empty pod has found out about the others.
type roll struct {
	peers      []peer
	incomplete error   // why there may be more peers
	claims     *claims // nil unless the peers are from Kubernetes
}

// decide returns the members through which the empty pod with an id joins, or else why it waits.
// With neither, the pod founds a cluster. That takes proof that every peer is empty, because a
// silent peer may be a member.
func (r roll) decide(id int32) (members []string, waiting error) {
	var unproven []int32
	var reasons []string
	for _, p := range r.peers {
		switch {
		case p.answer == nil:
			members = append(members, p.address)
		case p.answer != errEmptyPod:
			unproven = append(unproven, p.id)
			reasons = append(reasons, prose.Sprintf("%s (%v)", p.address, p.answer))
		}
	}
	mixed := r.checkOneCluster(id, "")
	switch {
	case mixed != nil:
		return nil, mixed
	case members != nil:
		return members, nil
	case id != 0 && unproven == nil:
		return nil, errors.New("pod 0 has not formed it yet")
	case id != 0:
		return nil, fmt.Errorf("no member answers at %s", prose.Abridge(reasons))
	case r.incomplete != nil:
		return nil, fmt.Errorf("pod 0 forms none, because it cannot tell which other pods may "+
			"hold one: %w", r.incomplete)
	case unproven == nil:
		return nil, nil
	}
	why := "pod 0 forms none, because the volumes of other pods may hold one: " +
		prose.Abridge(reasons)
	if slices.ContainsFunc(r.peers, peer.refuses) {
		return nil, errors.New(why + "; if this lasts, check that all pods have one join-secret")
	}
	step := "start them with empty volumes"
	if r.claims != nil {
		step = "start anew with: " + r.claims.deletion(unproven)
	}
	return nil, fmt.Errorf("%s; let these pods run, or only if their data is lost for good, %s",
		why, step)
}

// refuses reports whether a node runs at the peer's address, but admits nobody. Its data is not
// lost then, so nobody is told how to delete it.
func (p peer) refuses() bool {
	return errors.Is(p.answer, enroll.ErrUnknown) || errors.Is(p.answer, enroll.ErrStarting) ||
		p.answer != errEmptyPod && errors.As(p.answer, new(enroll.Refusal))
}

// serviceOf returns the name of the headless service, or "". That is the domain of the pods' names,
// provided that the nodes also go by it: any other domain may belong to unrelated machines.
func serviceOf(hosts string, names []string) string {
	first, domain, _ := strings.Cut(hosts, ".")
	if !strings.Contains(first, "{}") || !slices.Contains(names, domain) {
		return ""
	}
	return domain
}

// ask sets the answers of the peers.
func (r roll) ask(ctx context.Context, secret string) {
	var asking sync.WaitGroup
	for i := range r.peers {
		p := &r.peers[i]
		asking.Go(func() { p.answer = p.probe(ctx, secret) })
	}
	asking.Wait()
}

// probe returns nil if a member answers at the peer's address, and then sets its settings.
func (p *peer) probe(ctx context.Context, secret string) error {
	client, err := setup.Dial(ctx, p.address, enroll.NewKey(secret))
	if err != nil {
		return err
	}
	defer client.Close()
	resp, err := client.Call(ctx, enroll.Request{Op: enroll.OpLayout, Node: p.id})
	if err != nil {
		return err
	}
	var layout setup.Member
	err = json.Unmarshal(resp.Payload, &layout)
	p.node = resp.Node
	p.cluster = resp.ClusterID
	p.settings = layout.Settings
	p.shared = resp.Settings
	return err
}

// answerEmpty tells the callers that know the secret that the pod with an id is empty, until stop
// is called. That may be called more than once.
func answerEmpty(l net.Listener, id int32, secret string) (stop func()) {
	server := &enroll.Server{
		Lookup: func(string) (enroll.Verifier, error) {
			return enroll.NewKey(secret).Verifier, nil
		},
		Handle: func(
			_ context.Context, _ net.Addr, _ string, req *enroll.Request,
		) (enroll.Response, error) {
			// A cached name can lead to an address that has passed to another pod.
			if req.Node != id && req.Node != anyPod {
				return enroll.Response{}, fmt.Errorf("pod %d has that address now", id)
			}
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
	}
}
