package mirror

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

const (
	pollTimeout = 2 * time.Second
	scanTimeout = 5 * time.Second
)

// The operations that a broker sends to the other brokers and to the controller.
var (
	Call   = control.Query(report.KindMirrorCall)
	Change = control.Command(report.OpMirror)
)

// A call is the request of [Call]. The director sends Poll, Scan and Seal. It receives Status and
// Promote.
type call struct {
	Poll *poll `json:"poll,omitempty"`
	Scan *scan `json:"scan,omitempty"`
	// The index of an image with the ends of the logs.
	Seal    int64           `json:"seal,omitempty"`
	Status  bool            `json:"status,omitempty"`
	Promote *report.Promote `json:"promote,omitempty"`
}

// A poll asks for the states of the partitions that a node leads.
type poll struct {
	Floor    offsets   `json:"floor,omitempty"` // see ledger.limits
	Starts   offsets   `json:"starts,omitempty"`
	Complete time.Time `json:"complete"` // see copier.complete
}

// An answer has the fields for its kind of call.
type answer struct {
	States   []*state `json:"states,omitempty"`
	Problem  string   `json:"problem,omitempty"` // of the node's link to the source
	Lost     int64    `json:"lost,omitempty"`
	Excerpts []*txnRanges
	Failure  *report.MirrorNote `json:"failure,omitempty"` // why there are no transaction ranges

	Status    *report.Mirror    `json:"status,omitempty"`
	Promotion *report.Promotion `json:"promotion,omitempty"`
}

// A state describes a partition at its leader.
type state struct {
	Key         key   `json:"k"`
	Intact      int64 `json:"s"` // the log can be truncated from this offset on
	HW          int64 `json:"hw"`
	End         int64 `json:"leo,omitempty"` // 0 from an earlier release
	SourceStart int64 `json:"start,omitempty"`
	SourceEnd   int64 `json:"end"`
	// Reached means that the copy has had the source's end in this leader epoch.
	Reached bool          `json:"reached"`
	Lag     time.Duration `json:"lag"`
	Problem string        `json:"problem,omitempty"`
	Stopped bool          `json:"stopped,omitempty"`
	Open    []*run        `json:"open,omitempty"`
	Sealed  bool          `json:"sealed,omitempty"`

	node int32 // the leader; set by collect
}

var errNoDirector = handler.WithMessage(kerr.LeaderNotAvailable,
	"No node directs the mirror, because %s has no leader with enough replicas.",
	cluster.MirrorSamples)

// Answer serves [Call].
func (m *Mirror) Answer(ctx context.Context, _ *network.Request, c call) (a answer, err error) {
	switch d := m.director.Load(); {
	case c.Poll != nil:
		m.poll(c.Poll, &a)
	case c.Scan != nil:
		m.scan(ctx, c.Scan, &a)
	case c.Seal > 0:
		m.seal(ctx, c.Seal, &a)
	case d == nil:
		err = errNoDirector
	case c.Promote != nil:
		a.Promotion, err = d.promote(ctx, *c.Promote)
	default:
		a.Status = d.status(ctx)
	}
	return a, err
}

// callDirector sends c to the leader of the samples.
func (m *Mirror) callDirector(ctx context.Context, c call) (answer, error) {
	if leader, _ := m.link.node.LeaderOf(cluster.MirrorSamples, 0); leader >= 0 {
		return control.ToBroker[answer](ctx, m.link.control, leader, Call, c)
	}
	if problem := m.problem.Load(); problem != nil &&
		m.link.node.Image().Topic(cluster.MirrorSamples) == nil {
		return answer{}, handler.WithMessage(kerr.LeaderNotAvailable, "%s", *problem)
	}
	return answer{}, errNoDirector
}

func (m *Mirror) poll(p *poll, a *answer) {
	im := m.link.node.Image()
	c := m.copier
	if im.Mirror().Phase != cluster.Copying {
		return
	}
	c.mu.Lock()
	a.Problem = c.problem
	a.Lost = m.copier.lost.Load()
	if p.Complete.After(c.complete) {
		c.complete = p.Complete
	}
	c.mu.Unlock()
	for replica := range m.link.replicas.All() {
		if floor := p.Floor.of(keyOf(replica.TopicID(), replica.Index())); floor > 0 {
			replica.Mirror().KeepFrom(floor - 1) // a reader can reach the end only through a batch
		}
	}
	m.link.eachLed(im, func(_ *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		s := &state{Key: k, Lag: time.Since(im.Mirror().Began)}
		c.mu.Lock()
		if copy := c.copies[k]; copy != nil && copy.epoch == epoch {
			s.SourceStart = copy.sourceStart
			s.SourceEnd = copy.sourceEnd
			s.Lag = c.lagLocked(copy)
			s.Reached = copy.horizon < 0
			s.Problem = copy.problem
			s.Stopped = copy.stopped
		}
		c.mu.Unlock()
		if start := min(p.Starts.of(k), p.Floor.of(k)); start > 0 {
			_ = replica.Mirror().Trim(start) // the next poll repeats it
		}
		o := replica.Offsets()
		s.HW = o.HW
		s.End = o.End
		s.Intact = max(o.Start, replica.Mirror().History().Horizon)
		if open, err := openProducers(replica); err == nil {
			for _, p := range open {
				s.Open = append(s.Open, openRun(p.ProducerID, p.Epoch, p.TxnStartOffset))
			}
			a.States = append(a.States, s)
		}
	})
}

// openProducers returns the producers with an open transaction.
func openProducers(replica *partition.Partition) (open []partition.ProducerState, err error) {
	if n, _ := replica.OpenTransactions(time.Now()); n == 0 {
		return nil, replica.Err()
	}
	all, err := replica.Producers()
	for _, p := range all {
		if p.TxnStartOffset >= 0 {
			open = append(open, p)
		}
	}
	return open, err
}

// scan lists in States the partitions that it has read.
func (m *Mirror) scan(ctx context.Context, request *scan, a *answer) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	s := &scanner{scan: *request, ctx: ctx, im: m.link.node.Image()}
	m.link.eachLed(s.im, func(t *cluster.Topic, k key, replica *partition.Partition, _ int32) {
		if a.Failure != nil || replica.Offsets().End < request.To.of(k) {
			return
		}
		e, err := s.read(k, replica)
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("there are too many records between two samples")
		}
		a.States = append(a.States, &state{Key: k})
		if err != nil {
			a.Failure = new(noteOf(topicError{t.Name, k.Index, err}))
		} else if e != nil {
			a.Excerpts = append(a.Excerpts, e)
		}
	})
}

// seal completes the logs that the reconciler has truncated, and reports which are done.
func (m *Mirror) seal(ctx context.Context, index int64, a *answer) {
	for applied, changed := m.link.applied(); applied < index; applied, changed = m.link.applied() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
	m.sealing.Lock()
	defer m.sealing.Unlock()
	im := m.link.node.Image()
	mirror := im.Mirror()
	plan := planOf(im)
	if mirror.Phase != cluster.Sealing {
		return
	}
	m.link.eachLed(im, func(t *cluster.Topic, k key, replica *partition.Partition, epoch int32) {
		var err error
		if ends := mirror.Cuts[t.Name]; int(k.Index) >= len(ends) {
			err = appendOffsets(replica, epoch, int32(len(t.Partitions)), plan.Offsets)
		} else if plan.Forced {
			err = endTransactions(replica, epoch, ends[k.Index].Commit, mirror.FirstProducerID)
		}
		a.States = append(a.States,
			&state{Key: k, Sealed: err == nil && replica.Mirror().Settled(epoch)})
	})
}

// endTransactions writes a marker for each open transaction of the source. Its higher epoch fences
// the producer.
func endTransactions(
	replica *partition.Partition, epoch int32, commit []int64, firstOwn int64,
) error {
	replica.Offsets() // loads the producers
	open, err := openProducers(replica)
	kept := map[int64]bool{}
	for _, producer := range commit {
		kept[producer] = true
	}
	for _, p := range open {
		// IDs from firstOwn on were issued after the promotion. A delayed call must not end their
		// transactions.
		if err == nil && p.ProducerID < firstOwn {
			_, err = replica.WriteMarker(partition.MarkerRequest{
				ProducerID: p.ProducerID, Epoch: min(p.Epoch, math.MaxInt16-1) + 1,
				CoordinatorEpoch: max(p.CoordinatorEpoch, 0), Commit: kept[p.ProducerID],
				ExpectEpoch: epoch, Now: time.Now(),
			})
		}
	}
	if err == nil && open != nil {
		return replica.Sync() // no coordinator would repeat the markers
	}
	return err
}
