package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// clusterSize is the number of nodes and the replication factor of every topic.
const clusterSize = 3

// Offsets from a node's client port.
const (
	controllerPort = 1 + iota
	internalPort   // behind the proxy of a distant node
	httpPort
	singlePort // the client port of [oneNode]
)

// clusterSpec describes how to start a cluster. In its commands, {dir} is a node's directory, which
// holds server.properties. port is the client port of the first node.
type clusterSpec struct {
	brokerSpec
	format   string        // runs once for each node before it first starts; may be empty
	backoff  time.Duration // between a client's retries, and between its metadata requests
	rtt      time.Duration // if positive, the nodes reach each other through delaying proxies
	single   string        // if set, the command of [oneNode]
	password string        // if set, the nodes serve profiles to this login
}

// cluster is a set of running nodes. Index i is the node with id i+1.
type cluster struct {
	clusterSpec
	dir     string
	nodes   [clusterSize]*broker // nil while a node is down
	formed  time.Duration        // from the start until every node listed all brokers
	proxies [clusterSize]net.Listener
	delay   atomic.Int64 // the proxies' current round trip, in nanoseconds
}

func (c *cluster) node(i int) brokerSpec {
	name := fmt.Sprint(c.name, " node ", i+1)
	return brokerSpec{name: name, command: c.command, port: c.port + i*portsPerBroker}
}

func (c *cluster) nodeAddress(i, offset int) string {
	return fmt.Sprint("127.0.0.1:", c.node(i).port+offset)
}

func (c *cluster) nodeDir(i int) string { return filepath.Join(c.dir, fmt.Sprint("node", i+1)) }

// startCluster forms a cluster in a new directory under parent. The caller must close the returned
// testbed's cluster.
func (s clusterSpec) startCluster(ctx context.Context, parent string) (*testbed, error) {
	dir, err := os.MkdirTemp(parent, s.name+"-")
	if err != nil {
		return nil, err
	}
	c := &cluster{clusterSpec: s, dir: dir}
	if err := eachNode(func(i int) error { return c.prepare(ctx, i) }); err != nil {
		return nil, err
	}
	start := time.Now()
	if err := c.heal(ctx); err != nil {
		return nil, errors.Join(err, c.logs(), c.close())
	}
	c.formed = time.Since(start)
	return &testbed{
		broker: &broker{brokerSpec: s.brokerSpec, dir: dir}, cluster: c, address: s.address(),
	}, nil
}

// eachNode calls f for all node indexes concurrently.
func eachNode(f func(i int) error) error {
	var group sync.WaitGroup
	var errs [clusterSize]error
	for i := range errs {
		group.Go(func() { errs[i] = f(i) })
	}
	group.Wait()
	return errors.Join(errs[:]...)
}

// prepare writes the settings of node i, which are the same for both brokers, and formats it.
func (c *cluster) prepare(ctx context.Context, i int) error {
	controller := func(i int) string { return c.nodeAddress(i, controllerPort) }
	var voters []string
	for v := range clusterSize {
		voters = append(voters, fmt.Sprint(v+1, "@", controller(v)))
	}
	dir := c.nodeDir(i)
	client := "PLAINTEXT://" + c.node(i).address()
	settings := []string{
		"process.roles=broker,controller", fmt.Sprint("node.id=", i+1),
		"controller.quorum.voters=" + strings.Join(voters, ","),
		"listeners=" + client + ",CONTROLLER://" + controller(i), "advertised.listeners=" + client,
		"controller.listener.names=CONTROLLER", "log.dirs=" + filepath.Join(dir, "data"),
		"http.listener=", shortDeleteDelay,
	}
	if c.rtt > 0 {
		distant, err := c.startProxy(i)
		if err != nil {
			return err
		}
		settings = append(settings, distant...) // the last value of a key applies
	}
	if c.password != "" {
		settings = append(settings, c.profileSettings(i)...)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	file := filepath.Join(dir, "server.properties")
	err := os.WriteFile(file, []byte(strings.Join(settings, "\n")+"\n"), 0o644)
	if err != nil || c.format == "" {
		return err
	}
	format := exec.CommandContext(ctx, "sh", "-c", strings.ReplaceAll(c.format, "{dir}", dir))
	if out, err := format.CombinedOutput(); err != nil {
		return fmt.Errorf("format %s: %w\n%s", c.node(i).name, err, out)
	}
	return nil
}

// heal starts the nodes that are down and blocks until every node lists all brokers.
func (c *cluster) heal(ctx context.Context) error {
	err := eachNode(func(i int) (err error) {
		if c.nodes[i] == nil {
			c.nodes[i], err = c.node(i).start(ctx, c.nodeDir(i), nil)
		}
		return err
	})
	if err != nil {
		return err
	}
	return c.await(ctx, nil, func(m *kmsg.MetadataResponse) error {
		if len(m.Brokers) < clusterSize {
			return fmt.Errorf("only %d brokers are listed", len(m.Brokers))
		}
		return nil
	})
}

// stop sends s to node i and blocks until it has exited.
func (c *cluster) stop(i int, s syscall.Signal) error {
	if err := c.nodes[i].stop(s); err != nil {
		return err
	}
	c.nodes[i] = nil
	return nil
}

// close kills all nodes and removes their data.
func (c *cluster) close() error {
	err := eachNode(func(i int) error { return c.stop(i, syscall.SIGKILL) })
	for _, l := range c.proxies {
		if l != nil {
			l.Close()
		}
	}
	return errors.Join(err, os.RemoveAll(c.dir))
}

// logs returns an error that holds the end of each node's output.
func (c *cluster) logs() (err error) {
	const maxBytes = 2000
	for i := range clusterSize {
		if text, _ := os.ReadFile(filepath.Join(c.nodeDir(i), "output")); len(text) > 0 {
			text = text[max(len(text)-maxBytes, 0):]
			err = errors.Join(err, fmt.Errorf("output of %s:\n%s", c.node(i).name, text))
		}
	}
	return err
}

// sample returns the sum over all nodes, which must be running.
func (c *cluster) sample() (sum sample, err error) {
	for _, n := range c.nodes {
		s, err := n.sample()
		if err != nil {
			return sum, err
		}
		sum = sample{s.at, sum.cpu + s.cpu, sum.written + s.written, sum.disk + s.disk}
	}
	return sum, nil
}

// request sends req to node i on a new connection.
func (c *cluster) request(ctx context.Context, i int, req kmsg.Request) (kmsg.Response, error) {
	cl, err := dial(ctx, c.node(i).address())
	if err != nil {
		return nil, err
	}
	defer cl.close()
	defer context.AfterFunc(ctx, cl.close)()
	return cl.roundTrip(req)
}

// retry calls f until it succeeds, a node exits or settleTimeout passes.
func (c *cluster) retry(ctx context.Context, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		for _, n := range c.nodes {
			if n != nil && !alive(n.pid) {
				return fmt.Errorf("%s has exited", n.name)
			}
		}
		if e := pause(ctx, c.backoff); e != nil {
			return errors.Join(e, err)
		}
	}
}

// settleTimeout bounds each wait for a cluster.
const settleTimeout = 5 * time.Minute

// await blocks until check accepts every node's metadata of the topics.
func (c *cluster) await(
	ctx context.Context, topics []string, check func(*kmsg.MetadataResponse) error,
) error {
	return eachNode(func(i int) error {
		req := kmsg.NewPtrMetadataRequest()
		req.Version = 9
		req.AllowAutoTopicCreation = false
		req.Topics = []kmsg.MetadataRequestTopic{} // nil would select all topics
		for _, t := range topics {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &t})
		}
		return c.retry(ctx, func(ctx context.Context) error {
			resp, err := c.request(ctx, i, req)
			if err != nil {
				return err
			}
			return check(resp.(*kmsg.MetadataResponse))
		})
	})
}

// controller returns the index of the active controller. Metadata responses name a random broker.
func (c *cluster) controller(ctx context.Context) (index int, err error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic:      "__cluster_metadata",
		Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1),
	}}
	err = c.retry(ctx, func(ctx context.Context) error {
		resp, err := c.request(ctx, 0, req)
		if err != nil {
			return err
		}
		for _, t := range resp.(*kmsg.DescribeQuorumResponse).Topics {
			for _, p := range t.Partitions {
				index = int(p.LeaderID) - 1
				if p.ErrorCode == 0 && index >= 0 {
					return nil
				}
			}
		}
		return fmt.Errorf("no active controller in %+v", resp)
	})
	return index, err
}

// producer creates a topic with three replicas and min.insync.replicas=2, in which node i leads the
// partitions p with p%3 == i. It returns the options of an idempotent acks=all producer for it.
func (c *cluster) producer(ctx context.Context, partitions int) (string, []kgo.Opt, error) {
	return c.assignedProducer(ctx, partitions, func(p int32) (replicas []int32) {
		for r := range int32(clusterSize) {
			replicas = append(replicas, (p+r)%clusterSize+1)
		}
		return replicas
	})
}

// assignedProducer is like producer, with the given replicas for each partition.
func (c *cluster) assignedProducer(
	ctx context.Context, partitions int, replicas func(partition int32) []int32,
) (string, []kgo.Opt, error) {
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = fmt.Sprint(topicPrefix, time.Now().UnixNano())
	t.NumPartitions = -1
	t.ReplicationFactor = -1
	t.Configs = []kmsg.CreateTopicsRequestTopicConfig{
		{Name: "min.insync.replicas", Value: new(fmt.Sprint(min(2, len(replicas(0)))))},
	}
	for p := range int32(partitions) {
		a := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: replicas(p)}
		t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 5
	req.TimeoutMillis = int32(requestTimeout.Milliseconds())
	req.Topics = append(req.Topics, t)
	resp, err := c.request(ctx, 0, req)
	if err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	}
	if err != nil {
		return "", nil, fmt.Errorf("create a topic: %w", err)
	}
	return t.Topic, append(c.clientOptions(), kgo.DefaultProduceTopic(t.Topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	), c.awaitInSync(ctx, t.Topic)
}

func (c *cluster) clientOptions() []kgo.Opt {
	var seeds []string
	for i := range clusterSize {
		seeds = append(seeds, c.node(i).address())
	}
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(c.backoff),
		kgo.RetryBackoffFn(func(int) time.Duration { return c.backoff }),
	}
}

// awaitInSync blocks until all partitions have their preferred leader and a full ISR.
func (c *cluster) awaitInSync(ctx context.Context, topic string) error {
	return c.await(ctx, []string{topic}, func(m *kmsg.MetadataResponse) error {
		for _, p := range m.Topics[0].Partitions {
			if len(p.ISR) < len(p.Replicas) || p.Leader != p.Replicas[0] {
				return fmt.Errorf("partition %d has leader %d and ISR %v",
					p.Partition, p.Leader, p.ISR)
			}
		}
		return kerr.ErrorForCode(m.Topics[0].ErrorCode)
	})
}
