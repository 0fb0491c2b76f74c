package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// offsetLoad measures OffsetCommit requests of four partitions each.
type offsetLoad struct {
	groups, connections int
	commits             int // total at full scale
}

func (l offsetLoad) run(ctx context.Context, b *testbed) (result, error) {
	topic, err := b.createTopic(ctx, 4)
	if err != nil {
		return result{}, err
	}
	perClient := max(b.scaled(l.commits)/l.connections, 1)
	perConn := l.groups / l.connections
	clients := make([]*client, l.connections)
	frames := make([][][]byte, l.connections)
	for i := range clients {
		clients[i], err = dial(ctx, b.address)
		if err != nil {
			return result{}, err
		}
		defer clients[i].close()
		for k := range perConn {
			req := commitRequest(fmt.Sprint(topic, "-", i, "-", k), topic)
			if err := clients[i].awaitCoordinator(ctx, req.Group); err != nil {
				return result{}, err
			}
			frames[i] = append(frames[i], frame(req))
		}
	}
	if err := b.begin(); err != nil {
		return result{}, err
	}
	latencies := make([][]time.Duration, l.connections)
	errs := make([]error, l.connections)
	var group sync.WaitGroup
	for i, cl := range clients {
		group.Go(func() {
			latencies[i], errs[i] = cl.pipeline(frames[i], perClient, func(response []byte) error {
				resp := kmsg.NewPtrOffsetCommitResponse()
				resp.Version = 8
				if err := decode(response, resp); err != nil {
					return err
				}
				return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
			})
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, b.end())...); err != nil {
		return result{}, err
	}
	r := result{
		work: float64(perClient * l.connections), unit: "commit",
		latencies: slices.Concat(latencies...),
	}
	return r, b.deleteTopic(ctx, topic)
}

func commitRequest(group, topic string) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version = 8
	req.Group = group
	req.Generation = -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	for p := range int32(4) {
		row := kmsg.NewOffsetCommitRequestTopicPartition()
		row.Partition = p
		row.Offset = 1234
		t.Partitions = append(t.Partitions, row)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// awaitCoordinator blocks until the group's coordinator has loaded.
func (cl *client) awaitCoordinator(ctx context.Context, group string) error {
	for {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.Version = 3
		find.CoordinatorKey = group
		resp, err := cl.roundTrip(find)
		if err != nil {
			return err
		}
		if resp.(*kmsg.FindCoordinatorResponse).ErrorCode == 0 {
			fetch := kmsg.NewPtrOffsetFetchRequest()
			fetch.Version = 7
			fetch.Group = group
			resp, err = cl.roundTrip(fetch)
			if err != nil {
				return err
			}
			// Unlike Kafka, kfake returns GROUP_ID_NOT_FOUND for a new group.
			code := resp.(*kmsg.OffsetFetchResponse).ErrorCode
			if code == 0 || code == kerr.GroupIDNotFound.Code {
				return nil
			}
		}
		if err := pause(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
}

// pipeline sends n requests, cycling through frames with len(frames) in flight. It passes each
// response to check and returns the latencies.
func (cl *client) pipeline(
	frames [][]byte, n int, check func([]byte) error,
) ([]time.Duration, error) {
	latencies := make([]time.Duration, 0, n)
	start := make([]time.Time, len(frames))
	sent := 0
	for got := 0; got < n; got++ {
		for ; sent < min(got+len(frames), n); sent++ {
			start[sent%len(frames)] = time.Now()
			if err := cl.send(frames[sent%len(frames)]); err != nil {
				return nil, err
			}
		}
		response, err := cl.receive()
		if err != nil {
			return nil, err
		}
		latencies = append(latencies, time.Since(start[got%len(frames)]))
		if err := check(response); err != nil {
			return nil, err
		}
	}
	return latencies, nil
}

// heartbeatLoad measures back-to-back heartbeats from the members of stable groups.
type heartbeatLoad struct {
	groups, perGroup int
	beats            int // total at full scale
}

// member identifies a group member.
type member struct {
	group, id  string
	generation int32
}

// join adds n members to a group, each on its own connection, and returns the rebalance time.
func join(ctx context.Context, address, group string, n int) ([]member, time.Duration, error) {
	members := make([]member, n)
	clients := make([]*client, n)
	errs := make([]error, n)
	for i := range members {
		cl, err := dial(ctx, address)
		if err != nil {
			return nil, 0, err
		}
		defer cl.close()
		if i == 0 {
			if err := cl.awaitCoordinator(ctx, group); err != nil {
				return nil, 0, err
			}
		}
		resp, err := cl.roundTrip(joinRequest(group, ""))
		if err != nil {
			return nil, 0, err
		}
		clients[i] = cl
		members[i] = member{group: group, id: resp.(*kmsg.JoinGroupResponse).MemberID}
	}
	start := time.Now()
	var all sync.WaitGroup
	for i := range members {
		all.Go(func() { errs[i] = members[i].join(clients[i]) })
	}
	all.Wait()
	return members, time.Since(start), errors.Join(errs...)
}

// join sends JoinGroup and SyncGroup. All members join concurrently and so share a generation.
func (m *member) join(cl *client) error {
	got, err := cl.roundTrip(joinRequest(m.group, m.id))
	if err != nil {
		return err
	}
	resp := got.(*kmsg.JoinGroupResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("join: %w", err)
	}
	m.generation = resp.Generation
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version = 5
	req.Group = m.group
	req.MemberID = m.id
	req.Generation = m.generation
	kind := "consumer"
	name := "range"
	req.ProtocolType = &kind
	req.Protocol = &name
	for _, to := range resp.Members { // empty except for the leader
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID = to.MemberID
		a.MemberAssignment = make([]byte, 100)
		req.GroupAssignment = append(req.GroupAssignment, a)
	}
	got, err = cl.roundTrip(req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(got.(*kmsg.SyncGroupResponse).ErrorCode)
}

func joinRequest(group, id string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = 7
	req.Group = group
	req.MemberID = id
	req.ProtocolType = "consumer"
	req.SessionTimeoutMillis = 60000
	req.RebalanceTimeoutMillis = 60000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name = "range"
	p.Metadata = make([]byte, 100)
	req.Protocols = append(req.Protocols, p)
	return req
}

func (l heartbeatLoad) run(ctx context.Context, b *testbed) (result, error) {
	clients := make([]*client, l.groups)
	frames := make([][][]byte, l.groups)
	for i := range clients {
		cl, err := dial(ctx, b.address)
		if err != nil {
			return result{}, err
		}
		defer cl.close()
		members, _, err := join(ctx, b.address,
			fmt.Sprint("heartbeat-", time.Now().UnixNano(), "-", i), l.perGroup)
		if err != nil {
			return result{}, err
		}
		for _, m := range members {
			req := kmsg.NewPtrHeartbeatRequest()
			req.Version = 4
			req.Group = m.group
			req.MemberID = m.id
			req.Generation = m.generation
			frames[i] = append(frames[i], frame(req))
		}
		clients[i] = cl
	}
	if err := b.begin(); err != nil {
		return result{}, err
	}
	perClient := max(b.scaled(l.beats)/l.groups, 1)
	latencies := make([][]time.Duration, l.groups)
	errs := make([]error, l.groups)
	var group sync.WaitGroup
	for i, cl := range clients {
		group.Go(func() {
			latencies[i], errs[i] = cl.pipeline(frames[i], perClient, func(response []byte) error {
				resp := kmsg.NewPtrHeartbeatResponse()
				resp.Version = 4
				return errors.Join(decode(response, resp), kerr.ErrorForCode(resp.ErrorCode))
			})
		})
	}
	group.Wait()
	if err := errors.Join(append(errs, b.end())...); err != nil {
		return result{}, err
	}
	return result{
		work: float64(perClient * l.groups), unit: "heartbeat",
		latencies: slices.Concat(latencies...),
	}, nil
}

// joinLoad measures the first rebalance of large groups.
type joinLoad struct{ members, rebalances int }

func (l joinLoad) run(ctx context.Context, b *testbed) (result, error) {
	if err := b.begin(); err != nil {
		return result{}, err
	}
	r := result{unit: "member"}
	for i := range b.scaled(l.rebalances) {
		_, took, err := join(ctx, b.address, fmt.Sprint("join-", time.Now().UnixNano(), "-", i),
			l.members)
		if err != nil {
			return result{}, err
		}
		r.latencies = append(r.latencies, took)
		r.work += float64(l.members)
	}
	return r, b.end()
}

// topicLoad creates single-partition topics in sequence and times each until it is readable.
type topicLoad struct{ topics int }

func (l topicLoad) run(ctx context.Context, b *testbed) (result, error) {
	if err := b.begin(); err != nil {
		return result{}, err
	}
	r := result{unit: "topic"}
	for range b.scaled(l.topics) {
		start := time.Now()
		if _, err := b.createTopic(ctx, 1); err != nil {
			return result{}, err
		}
		r.latencies = append(r.latencies, time.Since(start))
	}
	r.work = float64(len(r.latencies))
	return r, b.end()
}

func offsetLoads() []load {
	return []load{
		{
			name:  "offsets/1",
			about: "OffsetCommit of 4 partitions, one at a time, 1 connection",
			run:   offsetLoad{groups: 1, connections: 1, commits: 30000}.run,
			goals: []goal{{figure: cpuCost, max: .3}, {figure: rate, min: 1.5}},
		},
		{
			name:  "offsets/64",
			about: "the same for 64 groups on 4 connections",
			run:   offsetLoad{groups: 64, connections: 4, commits: 80000}.run,
			goals: []goal{{figure: cpuCost, max: .3}, {figure: rate, min: 2}},
		},
	}
}

func groupLoads() []load {
	quick := []string{"group.initial.rebalance.delay.ms=100"}
	return []load{
		{
			name:     "groups/join",
			about:    "joins of 100 members, rebalance delay 100 ms",
			settings: quick,
			run:      joinLoad{members: 100, rebalances: 10}.run,
		},
		{
			name:     "groups/heartbeats",
			about:    "heartbeats of 1,000 members in 10 groups",
			settings: quick,
			run:      heartbeatLoad{groups: 10, perGroup: 100, beats: 200000}.run,
		},
		{
			name:     "topics/create",
			about:    "single-partition topics, created in sequence",
			settings: quick,
			run:      topicLoad{topics: 300}.run,
		},
	}
}
