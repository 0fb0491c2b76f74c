package topology

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"io"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
	"oncelog/topology/internal/lane"
)

type counts = map[string]int

func countKeys(tx *Tx[int], b Batch[string]) error {
	for _, r := range b.Records {
		if r.Tombstone {
			tx.Delete(r.Key)
		} else {
			tx.Put(r.Key, tx.Get(r.Key)+1)
		}
	}
	return nil
}

// A site is a broker and the topics of one test.
type site struct {
	*testing.T
	broker *brokertest.Broker // nil for one in this process
	addr   string
	client *kgo.Client
	admin  *kadm.Client

	name  string // of the topology
	table string // topic of the stage "count"
	in    Stream[string]
	out   Stream[string]
}

// newSite makes the test parallel, and creates the input unless partitions is 0.
func newSite(t *testing.T, partitions int32) *site {
	t.Parallel()
	return newSiteOn(t, shared.get(t), partitions)
}

func newSiteOn(t *testing.T, broker *brokertest.Broker, partitions int32) *site {
	s := newSiteAt(t, broker.Addr(), partitions)
	s.broker = broker
	return s
}

func newSiteAt(t *testing.T, addr string, partitions int32) *site {
	s := &site{T: t, name: "app" + rand.Text()[:8]}
	s.table = s.name + "-count"
	s.in = Topic[string](s.name + "-in")
	s.out = Topic[string](s.name + "-out")
	s.moveTo(addr)
	if partitions > 0 {
		s.create(s.in.Name(), partitions)
	}
	return s
}

func (s *site) moveTo(addr string) {
	s.addr = addr
	s.client = s.newClient()
	s.admin = kadm.NewClient(s.client)
}

func (s *site) newClient(more ...kgo.Opt) *kgo.Client {
	o := Options{Brokers: []string{s.addr}, Client: more}
	client, err := o.clientConfig().NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	check(s, err)
	s.Cleanup(client.Close)
	return client
}

// create creates a topic. Each setting has the form key=value.
func (s *site) create(topic string, partitions int32, settings ...string) {
	s.Helper()
	configs := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs[key] = &value
	}
	_, err := s.admin.CreateTopic(s.Context(), partitions, 1, configs, topic)
	check(s, err)
}

func (s *site) remove(topic string) {
	s.Helper()
	_, err := s.admin.DeleteTopic(s.Context(), topic)
	check(s, err)
	s.client.PurgeTopicsFromClient(topic)
}

// records returns an input record for each word. The word is both key and value, and a leading
// minus sign makes it a tombstone.
func (s *site) records(partition int32, words string) (records []*kgo.Record) {
	for word := range strings.FieldsSeq(words) {
		r := kgo.KeyStringRecord(word, word)
		r.Topic = s.in.Name()
		r.Partition = partition
		if word[0] == '-' {
			r.Key = r.Key[1:]
			r.Value = nil
		}
		records = append(records, r)
	}
	return records
}

func (s *site) send(partition int32, words string) {
	s.Helper()
	s.produce(s.records(partition, words)...)
}

func (s *site) produce(records ...*kgo.Record) {
	s.Helper()
	check(s, s.client.ProduceSync(s.Context(), records...).FirstErr())
}

// transact sends words to partition 0 in a transaction.
func (s *site) transact(words string, end kgo.TransactionEndTry) {
	s.Helper()
	client := s.newClient(kgo.TransactionalID(s.name))
	check(s, client.BeginTransaction())
	check(s, client.ProduceSync(s.Context(), s.records(0, words)...).FirstErr())
	check(s, client.EndTransaction(s.Context(), end))
}

// read returns at least n committed records of a topic, through a plain consumer.
func (s *site) read(topic string, n int) (records []*kgo.Record) {
	s.Helper()
	client := s.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(50*time.Millisecond))
	ctx, cancel := context.WithTimeout(s.Context(), maxWait)
	defer cancel()
	for len(records) < n {
		records = append(records, client.PollFetches(ctx).Records()...)
		check(s, ctx.Err())
	}
	return records
}

// wantOutput requires that the output consists of the words.
func (s *site) wantOutput(words string) {
	s.Helper()
	var got []string
	for _, r := range s.read(s.out.Name(), len(strings.Fields(words))) {
		got = append(got, string(r.Value))
	}
	equal(s, got, strings.Fields(words))
}

func (s *site) options(o Options) Options {
	o.Brokers = []string{s.addr}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.NewTextHandler(s.Output(), nil)))
	return o
}

func follow[S any](s *site, o Options) (*View[S], error) {
	ctx, cancel := context.WithTimeout(s.Context(), maxWait)
	s.Cleanup(cancel)
	view, err := Follow[S](ctx, s.options(o), s.table)
	if err == nil {
		s.Cleanup(view.Close)
	}
	return view, err
}

func (s *site) wantTable(want counts) {
	s.Helper()
	view, err := follow[int](s, Options{})
	check(s, err)
	defer view.Close()
	eventually(s, want, func() counts { return maps.Collect(view.All("")) })
}

// count defines a stage that counts the keys of the input.
func (s *site) count(t *Topology) { Stage(t, "count", s.in, Whole, countKeys) }

// echo is like count, and also copies the input to the output.
func (s *site) echo(t *Topology) {
	Stage(t, "count", s.in, Whole, func(tx *Tx[int], b Batch[string]) error {
		for _, r := range b.Records {
			s.out.Send(tx, r.Key, r.Value)
		}
		return countKeys(tx, b)
	})
}

// A process is one call of Run.
type process struct {
	t        *testing.T
	registry *prometheus.Registry
	log      testenv.LogBuffer
	cancel   func()
	done     chan struct{}
	err      error // valid once done is closed
}

// start runs a topology. An error of Run fails the test, unless wait has returned it.
func (s *site) start(o Options, define func(*Topology)) *process {
	ctx, cancel := context.WithCancel(s.Context())
	p := &process{
		t: s.T, registry: prometheus.NewPedanticRegistry(), cancel: cancel,
		done: make(chan struct{}),
	}
	o.Registerer = p.registry
	o.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(s.Output(), &p.log), nil))
	t := New(s.name, s.options(o))
	define(t)
	go func() {
		defer close(p.done)
		p.err = t.Run(ctx)
	}()
	s.Cleanup(p.stop)
	return p
}

// runUntil runs count until the table equals want.
func (s *site) runUntil(o Options, want counts) {
	s.Helper()
	p := s.start(o, s.count)
	s.wantTable(want)
	p.stop()
}

func (p *process) wait() (err error) {
	p.t.Helper()
	await(p.t, p.done)
	err = p.err
	p.err = nil
	return err
}

func (p *process) stop() {
	p.t.Helper()
	p.cancel()
	check(p.t, p.wait())
}

// metric returns the sum of a metric over the lanes of the process.
func (p *process) metric(name string) (sum float64) {
	families, err := p.registry.Gather()
	check(p.t, err)
	for _, family := range families {
		if family.GetName() == "topology_"+name {
			for _, m := range family.Metric {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

func (p *process) wantMetric(name string, want float64) {
	p.t.Helper()
	eventually(p.t, want, func() float64 { return p.metric(name) })
}

func (p *process) wantLog(text string) {
	p.t.Helper()
	eventually(p.t, true, func() bool { return p.log.Count(text) > 0 })
}

// intercept returns client options that call before for each request. It may block, and reports
// whether the connection breaks in place of the response.
func intercept(before func(kmsg.Key) (lose bool)) []kgo.Opt { return interceptWith(io.EOF, before) }

// interceptWith is like intercept, and makes the read of a lost response fail with an error.
func interceptWith(failure error, before func(kmsg.Key) (lose bool)) []kgo.Opt {
	return []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &interceptedConn{Conn: conn, before: before, failure: failure}, nil
	})}
}

type interceptedConn struct {
	net.Conn
	before  func(kmsg.Key) bool
	failure error
	broken  atomic.Bool
}

func (c *interceptedConn) Write(request []byte) (int, error) {
	if c.before(kmsg.Key(binary.BigEndian.Uint16(request[4:]))) {
		c.broken.Store(true)
	}
	return c.Conn.Write(request)
}

func (c *interceptedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.broken.Load() {
		return 0, c.failure
	}
	return n, err
}

// A freezer pauses a process as seen from the broker. Once armed, it holds the next request of one
// kind and all requests after it, until thaw.
type freezer struct {
	options []kgo.Opt
	armed   atomic.Bool
	frozen  <-chan struct{}
	thaw    func()
}

func (s *site) freezeAt(at kmsg.Key) *freezer {
	frozen, freeze := context.WithCancel(s.Context())
	thawed, thaw := context.WithCancel(s.Context())
	s.Cleanup(freeze)
	f := &freezer{frozen: frozen.Done(), thaw: thaw}
	f.options = intercept(func(key kmsg.Key) bool {
		if key == at && f.armed.Load() {
			freeze()
		}
		if frozen.Err() != nil {
			<-thawed.Done()
		}
		return false
	})
	return f
}

// claim takes partition 0 of the stage "count" without joining the group.
func (s *site) claim(client ...kgo.Opt) lane.Transport {
	s.Helper()
	t := New(s.name, s.options(Options{Client: client}))
	s.count(t)
	transport, err := t.options.clientConfig().NewTransport(&t.plan, t.plan.Stages[0], 0, "")
	check(s, err)
	s.Cleanup(transport.Close)
	eventually(s, nil, func() error { // the metadata of a new topic may lag
		_, err := transport.Claim(s.Context())
		return err
	})
	return transport
}
