package tools

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/tests/brokertest"
)

// process is a tool that runs in the background.
type process struct {
	t              *testing.T
	cmd            *exec.Cmd
	stdin          io.WriteCloser
	stdout, stderr *bufio.Scanner
}

func (s *shell) start(tool, args string) *process {
	cmd := s.command("exec kafka-" + tool + ".sh --bootstrap-server $B " + args)
	stdin, inErr := cmd.StdinPipe()
	stdout, outErr := cmd.StdoutPipe()
	stderr, errErr := cmd.StderrPipe()
	must(s.t, cmp.Or(inErr, outErr, errErr, cmd.Start()))
	s.t.Cleanup(func() { _ = cmd.Wait() })
	return &process{s.t, cmd, stdin, bufio.NewScanner(stdout), bufio.NewScanner(stderr)}
}

func (p *process) expect(stream *bufio.Scanner, prefix string) {
	p.t.Helper()
	if !stream.Scan() || !strings.HasPrefix(stream.Text(), prefix) {
		p.t.Fatalf("got the line %q, want %q", stream.Text(), prefix)
	}
}

func (p *process) interrupt() {
	p.t.Helper()
	must(p.t, p.cmd.Process.Signal(os.Interrupt))
	err := p.cmd.Wait()
	if p.cmd.ProcessState.ExitCode() != 130 {
		p.t.Fatalf("after an interrupt: %v", err)
	}
}

func newClient(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(
		append(opts, kgo.SeedBrokers(b.Addr()), kgo.AlwaysRetryEOF())...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

func TestQueriesFailAndChangesRetryWithoutBroker(t *testing.T) {
	brokertest.NeedOwn(t)
	b, s := startBroker(t)
	b.Stop()
	create := s.start("topics", "--create --topic t")
	list := s.start("topics", "--list")
	for _, script := range []string{"versions", "cub kafka-ready -b $B 1 0",
		"groups --list --timeout 1 >/dev/null", "consumer --topic t --timeout-ms 1",
		"echo x | producer --topic t --max-block-ms 1"} {
		s.expect(script, "[exit status 1]\n")
	}
	if testenv.Exhaustive() { // both lines appear only after a timeout
		list.expect(list.stderr, "Timed out waiting for a node assignment")
		create.expect(create.stderr, "Still trying")
	}
	b.Restart()
	create.expect(create.stdout, "Created topic t.")
	s.expect("cub kafka-ready -b $B 1 30 && echo bootstrap.servers=$B > c && "+
		"ub kafka-ready 1 30 -c c && cub zk-ready $B 1 >/dev/null", "")
	s.expect("cub kafka-ready -b $B 2 0 2>&1",
		"Expected 2 brokers but found only 1.\n[exit status 1]\n")
}

func TestProducerAndConsumerSurviveRestart(t *testing.T) {
	brokertest.NeedOwn(t)
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			b, s := startBroker(t, quickHeartbeats...)
			consumer := s.start("console-consumer", "--topic t --group g --from-beginning "+
				"--command-property group.protocol="+protocol)
			producer := s.start("console-producer", "--topic t")
			fmt.Fprintln(producer.stdin, "before")
			consumer.expect(consumer.stdout, "before")
			b.Kill()
			fmt.Fprintln(producer.stdin, "after")
			b.Restart()
			consumer.expect(consumer.stdout, "after")
			producer.interrupt()
			consumer.interrupt()
			s.expect("groups --describe --group g | awk 'NR == 3 { print $4, $5, $7 }'", "2 2 -\n")
		})
	}
}

// The console consumer leads the group, and franz-go decodes its assignments.
func TestConsumerSharesGroupWithAnotherClient(t *testing.T) {
	b, s := startBroker(t)
	s.expect(
		"topics --create --topic $P --partitions 3 >/dev/null; echo first | producer --topic $P",
		"")
	consumer := s.start("console-consumer", "--topic $P --group $P --from-beginning "+
		"--consumer-property heartbeat.interval.ms=50 "+
		"--consumer-property metadata.max.age.ms=50 --consumer-property fetch.max.wait.ms=50")
	consumer.expect(consumer.stdout, "first")
	assigned := make(chan string, 100)
	other := newClient(t, b, kgo.ConsumerGroup(s.prefix), kgo.ConsumeTopics(s.prefix),
		kgo.Balancers(kgo.RangeBalancer()),
		kgo.HeartbeatInterval(50*time.Millisecond), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, m map[string][]int32) {
			assigned <- fmt.Sprint(m[s.prefix])
		}))
	await := func(want string) {
		for got := ""; got != want; {
			select {
			case got = <-assigned:
			case <-time.After(30 * time.Second):
				t.Fatalf("assigned %s, want %s", got, want)
			}
		}
	}
	await("[2]")
	s.expect("groups --describe --group $P | awk 'NR > 2 { print $3, $9 }'",
		"0 console-consumer\n1 console-consumer\n2 kgo\n")
	s.expect("groups --reset-offsets --group $P --all-topics --to-earliest --execute "+
		"| grep -c 'state is Stable'", "1\n")
	s.expect("topics --alter --topic $P --partitions 6", "")
	await("[3 4 5]")
	must(t, other.ProduceSync(t.Context(), &kgo.Record{
		Topic: s.prefix, Partition: 2, Value: []byte("second"),
	}).FirstErr())
	consumer.expect(consumer.stdout, "second")
	consumer.interrupt()
	await("[0 1 2 3 4 5]")
}

func TestReadCommittedSkipsAbortedTransactions(t *testing.T) {
	b, s := startBroker(t, "transaction.state.log.num.partitions=1")
	s.expect("echo plain | producer --topic $P", "")
	client := newClient(t, b, kgo.TransactionalID(s.prefix), kgo.DefaultProduceTopic(s.prefix))
	for i := range 4 {
		must(t, client.BeginTransaction())
		must(t, client.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(i))).FirstErr())
		must(t, client.EndTransaction(t.Context(), i%2 == 1))
	}
	s.expect("consumer --topic $P --from-beginning --max-messages 5", "plain\n0\n1\n2\n3\n")
	const committed = "consumer --topic $P --from-beginning --max-messages 3 " +
		"--isolation-level read_committed"
	s.expect(committed, "plain\n1\n3\n")
	s.expect(committed+" --command-property max.partition.fetch.bytes=1", "plain\n1\n3\n")
}

func TestConsumerCommitsOnlyWhatItWrote(t *testing.T) {
	_, s := startBroker(t)
	s.expect("seq 2 | producer --topic $P", "")
	const consume = "consumer --topic $P --group $P --from-beginning --max-messages 1"
	s.expect(consume+" 1</dev/null", "[exit status 1]\n")
	s.expect(consume, "1\n")
}

func TestProducerReportsRejectedRecordsAndSendsTheRest(t *testing.T) {
	_, s := startBroker(t)
	s.expect("topics --create --topic $P --config max.message.bytes=200 >/dev/null", "")
	s.expect(`printf 'a\n%300s\nb\n' x | producer --topic $P`, "[exit status 1]\n")
	s.expect("echo c | producer --topic $P --request-required-acks 0", "")
	s.expect("consumer --topic $P --from-beginning --max-messages 3", "a\nb\nc\n")
}

// A proxy drops the connection instead of the response to every tenth Produce request.
func TestProducerStoresRetriedBatchesOnce(t *testing.T) {
	b, s := startBroker(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var produced atomic.Int32
	forward := func(conn net.Conn, broker *protocol.Client) bool {
		frame, readErr := (&protocol.FrameReader{Max: 1 << 20}).Read(conn, nil)
		header, body, headerErr := protocol.ParseRequestHeader(frame)
		req, err := protocol.ParseRequest(header, body)
		if cmp.Or(readErr, headerErr, err) != nil {
			return false
		}
		resp, err := broker.Request(t.Context(), req)
		if err != nil || req.Key() == kmsg.Produce.Int16() && produced.Add(1)%10 == 0 {
			return false
		}
		if meta, ok := resp.(*kmsg.MetadataResponse); ok {
			meta.Brokers[0].Host = "127.0.0.1"
			meta.Brokers[0].Port = int32(listener.Addr().(*net.TCPAddr).Port)
		}
		_, err = conn.Write(protocol.AppendResponse(nil, header.CorrelationID, resp))
		return err == nil
	}
	var proxy sync.WaitGroup
	defer proxy.Wait()
	defer listener.Close()
	proxy.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			proxy.Go(func() {
				defer conn.Close()
				upstream, err := net.Dial("tcp", b.Addr())
				if err != nil {
					t.Error(err)
					return
				}
				broker := protocol.NewClient(upstream, "proxy")
				defer broker.Close()
				for forward(conn, broker) {
				}
			})
		}
	})
	s.expect("seq 60000 > in; B="+listener.Addr().String()+
		"; producer --topic $P --retry-backoff-ms 1 < in", "")
	s.expect("consumer --topic $P --from-beginning --max-messages 60000 | cmp - in", "")
	if produced.Load() < 20 {
		t.Errorf("only %d Produce requests went through the proxy", produced.Load())
	}
}

func TestBrokerConfigsAreAltered(t *testing.T) {
	brokertest.NeedOwn(t)
	_, s := startBroker(t)
	s.expect("configs --alter --broker 1 --add-config log.cleaner.threads=2",
		"Completed updating config for broker 1.\n")
	s.expect("configs --alter --broker-defaults --add-config log.cleaner.threads=3",
		"Completed updating default config for brokers in the cluster.\n")
	s.expect("configs --describe --entity-type brokers | awk '/threads/ { print $1 }'",
		"log.cleaner.threads=2\nlog.cleaner.threads=3\n")
}

func TestStreamsResetDeletesOnlyInternalTopics(t *testing.T) {
	_, s := startBroker(t)
	s.expect(`exec 3>&1 >/dev/null; topics --create --topic $P-in
		groups --reset-offsets --group $P --topic $P-in --to-earliest --execute
		streams_groups --reset-offsets --group $P --input-topic $P-in --to-earliest --execute \
			--delete-internal-topic $P-in | grep -c 'not inferred as internal' >&3
		topics --list | grep -c $P-in >&3`, "1\n1\n")
}

// The node that fails is the leader, and the only one that the tools were given.
func TestConsoleToolsSurviveAFailover(t *testing.T) {
	brokertest.NeedOwn(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3, "group.initial.rebalance.delay.ms=0",
		"offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	s := newShell(t, c.Addrs()[0])
	s.expect(`exec >/dev/null; cub kafka-ready -b $B 3 60
		topics --create --topic t --replica-assignment 1:2:3`, "")
	producer := s.start("console-producer", "--topic t")
	fmt.Fprintln(producer.stdin, "before")
	s.await(`share_groups --reset-offsets --group q --topic t --to-earliest --execute |
		grep -c '^q'`, "1\n")
	consumers := []*process{
		s.start("console-consumer", "--topic t --group g --from-beginning"),
		s.start("console-share-consumer", "--topic t --group q"),
	}
	for _, consumer := range consumers {
		consumer.expect(consumer.stdout, "before")
	}
	c.Node(1).Kill()
	fmt.Fprintln(producer.stdin, "after")
	for _, consumer := range consumers {
		for consumer.stdout.Scan() && consumer.stdout.Text() == "before" { // not yet acknowledged
		}
		if got := consumer.stdout.Text(); got != "after" {
			t.Fatalf("got the line %q", got)
		}
		consumer.interrupt()
	}
	producer.interrupt()
}

func TestFeaturesAreDisabledAndEnabled(t *testing.T) {
	brokertest.NeedOwn(t)
	_, s := startBroker(t)
	const level = " && features describe | awk '$2 == \"share.version\" { print $8 }'"
	s.expect("features disable --feature share.version"+level, "share.version was disabled.\n0\n")
	s.expect("features upgrade --feature share.version=1"+level,
		"share.version was upgraded to 1.\n1\n")
}
