package mirror

import (
	"context"
	"errors"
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

// A call is the request of [Call]. The director sends Poll, Scan, Offsets, Rewind and Seal. It
// receives Status and Promote.
type call struct {
	Poll *poll `json:"poll,omitempty"`
	Scan *scan `json:"scan,omitempty"`
	// The offsets that the source reports, to be compared with the copies.
	Offsets []groupOffset `json:"offsets,omitempty"`
	Rewind  rewind        `json:"rewind,omitempty"`
	Late    bool          `json:"late,omitempty"` // with Rewind, asks for offsetTable.lateOffsets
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
	// Hold means that only the ready copies in Install replace their logs. A director of v0.5.0
	// knows no ready copies, and leaves it out.
	Hold    bool  `json:"hold,omitempty"`
	Install []key `json:"install,omitempty"`
	// SourceTime is the source's present time, if it is known. Until the director has asked for it,
	// Unclocked is set.
	SourceTime time.Time `json:"sourceTime,omitzero"`
	Unclocked  bool      `json:"unclocked,omitempty"`
	Stalled    bool      `json:"stalled,omitempty"` // see ledger.isStalled
	// RulesAge is that of gate.rulesRead, or 0 if the director has not read the ACLs yet.
	RulesAge  time.Duration `json:"rulesAge,omitempty"`
	Unapplied bool          `json:"unapplied,omitempty"` // see director
	// Brokers has the addresses in the director's latest layout; see source.follow.
	Brokers []string `json:"brokers,omitempty"`
	// Round, unless it is 0 or has been sent before, makes every partition compare its end.
	Round int64 `json:"round,omitempty"`
	// Reread, unless it is 0 or has been sent before, makes the node check its logs; see rereader.
	Reread int64 `json:"reread,omitempty"`
	// Expired has the ids of deleted topics whose files need not be kept.
	Expired []string `json:"expired,omitempty"`
	// Unread has the ids of the topics whose delete.retention.ms is unknown, and may be 0.
	Unread []string `json:"unread,omitempty"`
	// Gapped asks for answer.Gapped among the topics with these names.
	Gapped []string `json:"gapped,omitempty"`
	// Final is set for a promotion, which needs all producer ids.
	Final bool `json:"final,omitempty"`
	Sizes bool `json:"sizes,omitempty"` // asks for state.Bytes, as Final does
	// ReliedOn has the ends that the ledger takes the logs to have. It is nil if it does not tell.
	ReliedOn offsets `json:"reliedOn,omitzero"`
	Director int32   `json:"director,omitempty"` // its leader epoch of cluster.MirrorSamples
	Serial   int64   `json:"serial,omitempty"`   // of the ledger
	// SourceSizes is sample.Sizes. It goes with Floor.
	SourceSizes sizedLogs `json:"sizedLogs,omitempty"`
	// Checkpoint makes the log start offsets durable, as Final tries to.
	Checkpoint bool `json:"checkpoint,omitempty"`
	// Point has the ends of the consistent point, to find state.Plain.
	Point offsets `json:"point,omitempty"`
}

// An answer has the fields for its kind of call.
type answer struct {
	States  []*state `json:"states,omitempty"`
	Problem string   `json:"problem,omitempty"` // of the node's link to the source
	Lost    int64    `json:"lost,omitempty"`
	// Connected is the age of the node's last connection on which a fetch has succeeded, or 0.
	Connected time.Duration   `json:"connected,omitempty"`
	Sessions  []sourceSession `json:"sessions,omitempty"`
	// The highest id that the node has seen.
	MaxProducer int64             `json:"maxProducer,omitempty"`
	Settings    map[string]int64  `json:"settings,omitempty"` // see keepingSettings
	Defaults    map[string]string `json:"defaults,omitempty"` // see keepingDefaults
	Openness    openness          `json:"openness,omitempty"`
	Naming      map[string]string `json:"naming,omitempty"`     // see namingSettings
	Lead        time.Duration     `json:"lead,omitempty"`       // see leadOf
	Early       bool              `json:"early,omitempty"`      // by more than minClockLead
	Grace       time.Duration     `json:"grace,omitempty"`      // the node's graceSetting
	Budget      string            `json:"budget,omitempty"`     // the node's budgetSetting
	OverBudget  bool              `json:"overBudget,omitempty"` // only for a final poll
	Unsynced    bool              `json:"unsynced,omitempty"`   // likewise; see durable.go
	Excerpts    []*txnRanges
	Ready       []position `json:"ready,omitempty"`   // the ends of ready copies, also on followers
	Gapped      []key      `json:"gapped,omitempty"`  // the replicas with gaps, also followers
	Aside       []string   `json:"aside,omitempty"`   // see Mirror.topicsAside
	Dropped     []string   `json:"dropped,omitempty"` // see Mirror.topicsDropped
	Cleaned     []position `json:"cleaned,omitempty"` // see partition.Mirror.Cleaned
	Faults      []fault    `json:"faults,omitempty"`  // also of followers
	Serial      int64      `json:"serial,omitempty"`  // see ledgerlog.go
	// Volatile means that poll.Checkpoint has failed.
	Volatile bool `json:"volatile,omitempty"`
	// Rereading means that Faults does not cover poll.Reread yet.
	Rereading bool `json:"rereading,omitempty"`
	// Reserves has the ends of the committed new copies on this node.
	Reserves []position `json:"reserves,omitempty"`
	// Truncated has the result of Mirror.truncatedEnds.
	Truncated []position         `json:"truncated,omitempty"`
	Failure   *report.MirrorNote `json:"failure,omitempty"` // why there are no transaction ranges
	// These answer call.Rewind.
	Lowered []groupOffset `json:"lowered,omitempty"`
	Removed []groupOffset `json:"removed,omitempty"` // see offsetTable.removed
	Shares  []stateRecord `json:"shares,omitempty"`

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

	// An earlier release leaves these out.
	Start      int64         `json:"logStart,omitempty"` // the log start offset
	Silence    time.Duration `json:"silence,omitempty"`  // since progress.heard
	Unbroken   time.Duration `json:"unbroken,omitempty"` // since progress.resumed
	Agreed     bool          `json:"agreed,omitempty"`   // see progress
	Compared   int64         `json:"compared,omitempty"` // see progress, also for the next three
	Diverged   bool          `json:"diverged,omitempty"`
	Proven     bool          `json:"proven,omitempty"`
	Installing bool          `json:"installing,omitempty"`
	Stuck      bool          `json:"stuck,omitempty"`     // the ready copy cannot be installed
	ReadyEnd   int64         `json:"readyEnd,omitempty"`  // of the ready copy, or 0
	Gaps       []gap         `json:"gaps,omitempty"`      // see gapSearch
	Searching  bool          `json:"searching,omitempty"` // Gaps may be incomplete
	Recopying  bool          `json:"recopying,omitempty"` // a new copy is due, or is incomplete
	// Spanning has the aborted transactions that span one of the Gaps; see spanning.go.
	Spanning []partition.AbortedTxn `json:"spanning,omitempty"`
	// Plain is where the records outside transactions end that follow poll.Point. Reading means
	// that the search for it has not ended.
	Plain        int64     `json:"plain,omitempty"`
	Reading      bool      `json:"reading,omitempty"`
	Orphans      []*run    `json:"orphans,omitempty"`     // like Open, in a deleted topic
	Kept         time.Time `json:"kept,omitzero"`         // see partition.Mirror.KeptAt
	Unkept       time.Time `json:"unkept,omitzero"`       // see partition.Mirror.UnkeptAt
	Written      time.Time `json:"written,omitzero"`      // of a log that is longer than poll.Point
	OldestCommit time.Time `json:"oldestCommit,omitzero"` // among call.Offsets

	Bytes     int64 `json:"bytes,omitempty"` // see measure, also for the next
	OwnBytes  int64 `json:"ownBytes,omitempty"`
	Compacted bool  `json:"compacted,omitempty"` // its topic is compacted, or has been
	// Hanging means that the copy lacks the end of a transaction which has ended on the source.
	Hanging bool `json:"hanging,omitempty"`
	// ShortAt is the end with which its leader has begun, if that is below poll.ReliedOn.
	ShortAt *int64 `json:"shortAt,omitempty"`
	// Alone means that too few replicas are in sync to commit the last records.
	Alone bool `json:"alone,omitempty"`

	sourceStable int64 // see progress; only on the leader
	cleaned      int64 // the highest of answer.Cleaned; set by collect
	node         int32 // the leader; set by collect
}

// end returns the log end offset. The source has committed all of it, even if too few replicas
// of the mirror are in sync to raise the high watermark.
func (s *state) end() int64 { return max(s.HW, s.End) }

var errNoDirector = handler.WithMessage(kerr.LeaderNotAvailable,
	"No node directs the mirror, because %s has no leader with enough replicas.",
	cluster.MirrorSamples)

// Answer serves [Call].
func (m *Mirror) Answer(ctx context.Context, _ *network.Request, c call) (a answer, err error) {
	switch d := m.director.Load(); {
	case c.Poll != nil:
		m.poll(ctx, c.Poll, &a)
	case c.Offsets != nil:
		m.compareOffsets(ctx, c.Offsets, &a)
	case c.Rewind != nil:
		m.findAhead(ctx, &c, &a)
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
