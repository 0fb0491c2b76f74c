package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

// hedgeDelay is how long a request for metadata waits for one broker before it also asks the next.
const hedgeDelay = 500 * time.Millisecond

// errNeedsLogin means that a broker has answered ApiVersions, but no other request.
var errNeedsLogin = errors.New("it has closed the connection, and may require a login")

// A source is a node's client of the other cluster. It is safe for concurrent use.
type source struct {
	nodeID int32
	path   string // of the login; "" if the node lacks the setting
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	image  func() *cluster.Image
	// directed has a value once the director has told its brokers. It holds one, and drops more.
	directed chan struct{}

	mu        sync.Mutex
	login     *login // nil after a failure, so that a corrected file needs no restart
	idle      map[string]*conn
	addresses []string // of the brokers in the latest layout
	turn      int
	dialed    time.Time // when the pool has last got a new connection
	renewed   time.Time // the pool uses no older connection
}

func (s *source) currentLogin() (l *login, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path == "" {
		return nil, fmt.Errorf("node %d lacks the setting %s", s.nodeID, setting)
	}
	if s.login == nil {
		s.login, err = readLogin(s.path)
	}
	return s.login, err
}

// isSecured reports whether the source is reached with TLS or a login.
func (s *source) isSecured() bool {
	l, err := s.currentLogin()
	return err == nil && (l.TLS != nil || l.SASL != nil)
}

// connect returns a connection that the caller owns. An address may lead elsewhere, above all while
// the clients' address moves, so it checks which cluster has answered.
func (s *source) connect(ctx context.Context, address string) (c *conn, err error) {
	l, err := s.currentLogin()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*stallTimeout)
	defer cancel()
	began := time.Now()
	socket, err := s.dial(ctx, "tcp", address)
	if err == nil {
		c, err = l.open(ctx, socket, address)
	}
	if err == nil {
		err = s.checkCluster(ctx, c)
	}
	if err != nil {
		c.close()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.login = nil
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	c.dialed = began
	return c, nil
}

func (s *source) checkCluster(ctx context.Context, c *conn) error {
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, c)
	if c.failed {
		return fmt.Errorf("%w: %w", errNeedsLogin, err)
	}
	if !slices.ContainsFunc(c.session.APIs, func(api kmsg.ApiVersionsResponseApiKey) bool {
		return api.ApiKey == kmsg.Metadata.Int16()
	}) {
		return errors.New("it is the listener of a controller, not of a broker")
	}
	if err != nil {
		return err
	}
	return s.checkID(resp.ClusterID)
}

func (s *source) checkID(id *string) error {
	switch im := s.image(); {
	case id == nil || *id == "":
		return errors.New("it has no cluster id")
	case *id == im.ClusterID:
		return errors.New("it has the cluster id of this mirror, which cannot be its own source")
	case im.Mirror().SourceID != "" && *id != im.Mirror().SourceID:
		return fmt.Errorf("it belongs to cluster %.100q, not to %s. If that is the source after "+
			"a restore, only this mirror may have the later records, and a forced promotion "+
			"serves them", *id, im.Mirror().SourceID)
	}
	return nil
}

// ask sends a request on a pooled connection. The broker may have closed an idle one, and every
// request only reads, so it is then repeated on a new one.
func ask[Resp kmsg.Response](
	ctx context.Context, s *source, address string, req kmsg.Request,
) (typed Resp, err error) {
	resp, err := s.request(ctx, address, req)
	typed, _ = resp.(Resp)
	return typed, err
}

func (s *source) request(
	ctx context.Context, address string, req kmsg.Request,
) (resp kmsg.Response, err error) {
	s.mu.Lock()
	c := s.idle[address]
	delete(s.idle, address)
	if c != nil && c.dialed.Before(s.renewed) {
		c.close()
		c = nil
	}
	s.mu.Unlock()
	if c.usable() {
		resp, err = c.Request(ctx, req)
	}
	var dialed time.Time
	if timeout, ok := errors.AsType[net.Error](err); resp == nil && !c.usable() &&
		!(ok && timeout.Timeout()) {
		c.close()
		c, err = s.connect(ctx, address)
		if err != nil {
			return nil, err
		}
		dialed = time.Now()
		resp, err = c.Request(ctx, req)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dialed = latestOf(s.dialed, dialed)
	// The newest connection stays, because the director checks where the pooled one leads.
	other := s.idle[address]
	isOlder := other.usable() && c.dialed.Before(other.dialed)
	if !isOlder && (c.usable() || ctx.Err() == nil) { // A request that was given up says nothing.
		s.idle[address].close()
		s.idle[address] = c
	} else {
		c.close()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return resp, nil
}

func (s *source) hasDialedSince(t time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dialed.After(t)
}

// renew makes the pool replace the connections that it has dialed before a time.
func (s *source) renew(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewed = latestOf(s.renewed, t)
}

// drop closes the pooled connection to an address, which may have led to another broker of the
// source when it was opened.
func (s *source) drop(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle[address].close()
	delete(s.idle, address)
}

// closeIdle closes the pooled connections, except those to the given addresses.
func (s *source) closeIdle(except []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for address, c := range s.idle {
		if !slices.Contains(except, address) {
			c.close()
			delete(s.idle, address)
		}
	}
}

// A layout is the source's metadata as one broker has it. It is immutable.
type layout struct {
	hasSamples bool   // topics leaves out cluster.MirrorSamples
	from       string // that broker's address
	clusterID  string
	brokers    map[int32]string // addresses
	topics     map[string]sourceTopic
}

type sourceTopic struct {
	id      protocol.UUID
	leaders []int32 // by partition; -1 for none
	epochs  []int32
}

func (l *layout) addresses() []string { return slices.Sorted(maps.Values(l.brokers)) }

// describe returns the layout of the first broker that responds. The brokers take turns, so that
// one with stale metadata cannot mislead the mirror for long. A layout without any known broker may
// be that of a copy, and only yields a movedError.
func (s *source) describe(ctx context.Context) (*layout, error) {
	l, err := s.currentLogin()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.turn++
	first := s.turn % max(len(s.addresses), 1)
	addresses := slices.Concat(s.addresses[first:], s.addresses[:first], l.bootstrap)
	s.mu.Unlock()
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		layout *layout
		err    error
	}
	results := make(chan result, len(addresses)) // never full
	started := 0
	failed := 0
	for failed < len(addresses) {
		if started < len(addresses) {
			address := addresses[started]
			started++
			asking.Go(func() {
				l, err := s.describeAt(ctx, address)
				results <- result{l, err}
			})
		}
		select {
		case r := <-results:
			if r.err == nil && s.adopt(r.layout) {
				return r.layout, nil
			}
			failed++
			err = cmp.Or(err, r.err)
			if r.err == nil {
				err = movedError{r.layout}
			}
		case <-time.After(hedgeDelay):
		}
	}
	return nil, err
}

// adopt makes the node ask the brokers of l, unless it knows others and none of those.
func (s *source) adopt(l *layout) (adopted bool) {
	addresses := l.addresses()
	s.mu.Lock()
	adopted = s.addresses == nil || overlap(s.addresses, addresses)
	if adopted {
		s.addresses = addresses
	}
	s.mu.Unlock()
	if adopted {
		s.closeIdle(append(l.addresses(), l.from))
	}
	return adopted
}

// follow makes the node ask the director's brokers, if it knows none of them, and reports that. The
// bootstrap address may have led one of the two to a copy of the source with other addresses.
func (s *source) follow(brokers []string) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case s.directed <- struct{}{}:
	default:
	}
	if brokers == nil || overlap(s.addresses, brokers) {
		return false
	}
	s.addresses = brokers
	return true
}

// setTurn makes the next layout begin with the broker at an index.
func (s *source) setTurn(turn int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turn = turn - 1
}

func (s *source) describeAt(ctx context.Context, address string) (*layout, error) {
	resp, err := ask[*kmsg.MetadataResponse](ctx, s, address, new(kmsg.MetadataRequest))
	if err != nil {
		return nil, err
	}
	l, err := parseLayout(resp)
	err = cmp.Or(s.checkID(resp.ClusterID), err)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	l.from = address
	l.clusterID = *resp.ClusterID
	return l, nil
}

func parseLayout(resp *kmsg.MetadataResponse) (*layout, error) {
	l := &layout{brokers: map[int32]string{}, topics: map[string]sourceTopic{}}
	for _, b := range resp.Brokers {
		l.brokers[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	if len(l.brokers) == 0 {
		return nil, errors.New("it lists no brokers")
	}
	ids := map[[16]byte]bool{}
	for _, t := range resp.Topics {
		n := len(t.Partitions)
		switch {
		case t.Topic == nil || n == 0:
			continue
		case *t.Topic == cluster.MirrorSamples:
			l.hasSamples = true
			continue
		case t.TopicID == [16]byte{}:
			return nil, fmt.Errorf("its topics have no ids: %w, also as "+
				"inter.broker.protocol.version", errTooOld)
		case ids[t.TopicID]:
			return nil, errors.New("it lists two topics with one id")
		}
		ids[t.TopicID] = true
		topic := sourceTopic{t.TopicID, slices.Repeat([]int32{-1}, n), make([]int32, n)}
		for _, p := range t.Partitions {
			if p.Partition < 0 || int(p.Partition) >= n {
				return nil, errors.New("it lists a topic with some partitions missing")
			}
			topic.leaders[p.Partition] = p.Leader
			topic.epochs[p.Partition] = p.LeaderEpoch
		}
		l.topics[*t.Topic] = topic
	}
	return l, nil
}

// errUnsettled means that the source has changed during a sample.
var errUnsettled = errors.New("its topics or leaders are changing")

// confirm returns nil if every broker has the topics and leader epochs of l. A new leader knows its
// epoch before it appends, so what the leaders of l have said before was current.
func (s *source) confirm(ctx context.Context, l *layout) error {
	return each(l.addresses(), func(address string) error {
		other, err := s.describeAt(ctx, address)
		if err == nil && !maps.EqualFunc(l.topics, other.topics, func(a, b sourceTopic) bool {
			return a.id == b.id && slices.Equal(a.epochs, b.epochs)
		}) {
			err = errUnsettled
		}
		return err
	})
}

// each calls f concurrently for the elements, and returns the first error.
func each[E any](list []E, f func(E) error) error {
	errs := make([]error, len(list))
	var calls sync.WaitGroup
	for i, e := range list {
		calls.Go(func() { errs[i] = f(e) })
	}
	calls.Wait()
	return cmp.Or(errs...)
}

// The replica ids for which ListOffsets returns the high watermark and the log end offset.
const (
	asConsumer = -1
	asDebugger = -2
)

// readOffsets reads the ends or the starts of the named topics into ends. After an error, those
// that it could not read are -1.
func (s *source) readOffsets(
	ctx context.Context, l *layout, names []string, as int32, timestamp int64, ends offsets,
) error {
	requests := map[string]*kmsg.ListOffsetsRequest{}
	var unled error
	for _, name := range names {
		t := l.topics[name]
		ends[t.id.String()] = slices.Repeat([]int64{-1}, len(t.leaders))
		for i, leader := range t.leaders {
			address := l.brokers[leader]
			if address == "" {
				unled = topicError{name, int32(i), errors.New("it has no leader on the source")}
				continue
			}
			if requests[address] == nil {
				requests[address] = &kmsg.ListOffsetsRequest{ReplicaID: as}
			}
			addLookup(requests[address], name, int32(i), t.epochs[i], timestamp)
		}
	}
	err := each(slices.Sorted(maps.Keys(requests)), func(address string) error {
		resp, err := ask[*kmsg.ListOffsetsResponse](ctx, s, address, requests[address])
		if err != nil {
			return err
		}
		var failed error
		for _, rt := range resp.Topics {
			t := l.topics[rt.Topic]
			found := ends[t.id.String()]
			for _, p := range rt.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					failed = cmp.Or[error](failed, topicError{rt.Topic, p.Partition, err})
				} else if uint(p.Partition) < uint(len(found)) &&
					l.brokers[t.leaders[p.Partition]] == address {
					found[p.Partition] = p.Offset
				}
			}
		}
		if failed != nil {
			s.drop(address)
		}
		return failed
	})
	err = cmp.Or(unled, err)
	for _, name := range names {
		if i := slices.Index(ends[l.topics[name].id.String()], -1); i >= 0 && err == nil {
			err = topicError{name, int32(i), errors.New("the source reports no high watermark")}
		}
	}
	return err
}

// knownEnds returns the ends of the named topics, with -1 for each that is unknown.
func (s *source) knownEnds(ctx context.Context, l *layout, names []string, as int32) offsets {
	ends := offsets{}
	_ = s.readOffsets(ctx, l, names, as, latest, ends)
	return ends
}

// The timestamps of ListOffsets.
const (
	latest   = -1
	earliest = -2
)

func addLookup(req *kmsg.ListOffsetsRequest, topic string, index, epoch int32, timestamp int64) {
	if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != topic {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic})
	}
	t := &req.Topics[len(req.Topics)-1]
	t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
		Partition: index, CurrentLeaderEpoch: epoch, Timestamp: timestamp,
	})
}

// A topicError concerns a partition, or a whole topic if index is -1. Its text lacks the name,
// which some readers may not see.
type topicError struct {
	topic string
	index int32
	error
}
