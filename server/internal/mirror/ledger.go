package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// maxPointAge is how long a consistent point is kept while later samples yield none. The point
// holds back the mirror's retention and compaction.
const maxPointAge = 10 * time.Minute

// A sample is the source's high watermarks, read in four passes: the transaction log, the other
// internal topics, the data, and the transaction log again. It is immutable.
type sample struct {
	Time     time.Time
	Log      string   // the id of the transaction log; "" if there is none
	Internal []string // the ids of all internal topics
	Before   []int64  // the first pass
	Ends     offsets  // the others
	Starts   offsets  // of the source's logs, as they were before the first pass
	// Sizes has those of the logs with a size limit, from when their starts have last moved.
	Sizes sizedLogs `json:"sizedLogs,omitempty"`
	// Kept has the mirror's own ends of the topics that the source has deleted. Such a topic
	// returns if the source is put back, and its records are then older than the sample.
	Kept offsets `json:",omitempty"`
}

// precedes reports whether an offset in the transaction log is below the first pass.
func (s *sample) precedes(shard int32, offset int64) bool {
	return offset != none && int(shard) < len(s.Before) && offset < s.Before[shard]
}

// regains reports whether a later sample has a topic that the source had deleted.
func (s *sample) regains(next *sample) bool {
	for topic := range s.Kept {
		if next.Ends[topic] != nil {
			return true
		}
	}
	return false
}

// A commit is a transaction that has a PrepareCommit record.
type commit struct {
	Producer int64 `json:"p"`
	Epoch    int16 `json:"e"` // of its markers
	// Counted means transaction version 1, in which the transactions of a producer share an epoch.
	// Its marker is then the next one in each of the Unmarked partitions, unless it is Doubtful.
	Counted  bool  `json:"c,omitempty"`
	Unmarked []key `json:"u,omitempty"`
	Doubtful bool  `json:"d,omitempty"`

	// Set by window.addCommits.
	ID                  []byte `json:"id,omitempty"`
	Shard               int32  `json:"s,omitempty"`
	Prepared, Completed int64  `json:",omitempty"` // offsets of its records; the second may be none

	previous *commit // of its transactional id
	runs     []placedRun
	kept     bool
}

type placedRun struct {
	*run
	key key
}

// A ledger is all that the director keeps of the samples. It is immutable.
type ledger struct {
	Sample   *sample   // the latest that is wholly copied; nil before the first
	Serial   int64     `json:",omitempty"` // as of its load; see ledgerlog.go
	Restored time.Time `json:",omitzero"`  // see memory; likewise
	// WentBack says what has been put back since Sample, if anything. Unsure has the ids of the
	// topics of which only the mirror had records at that time.
	WentBack string   `json:",omitempty"`
	Unsure   []string `json:",omitempty"`

	// Warm means that nothing is missing between Sample and the one before, which was copied before
	// Sample began. So the source has compacted nothing that was copied because of a later record.
	// Only then are Commits known.
	Warm    bool
	Commits []*commit // the commits that were not complete before Sample
	// Open has the runs that are open at Sample. If the ledger is not warm, it has those that were
	// open at some point between Sample and the next.
	Open []*txnRanges

	// Short has the ends of the logs that have lost records of Sample. Unless it is nil, the ledger
	// begins anew at the next sample.
	Short shortEnds `json:",omitzero"`

	Cut   *consistentPoint // the latest; may be nil
	NoCut string           // why the latest window has none

	Transactional bool // the source has had transactions
	Groups        int
	MaxProducer   int64 `json:",omitempty"` // the highest id that was copied
	// Offsets has those of groups, if the source hides their topic. They are as of Sample, or later
	// if the next one is overdue. OffsetsRead is when the source has reported them.
	Offsets     []groupOffset
	OffsetsRead time.Time `json:",omitzero"`
	// SettingsRead is when the ACLs and settings were last copied before Sample.
	SettingsRead time.Time `json:",omitzero"`
	// Heard is a time after Sample at which records were still copied, if the next one is overdue.
	Heard time.Time `json:",omitzero"`
	// Watched is the result of graceClock.watched at the time Stored.
	Watched time.Duration `json:",omitzero"`
	Stored  time.Time     `json:",omitzero"`
	// Ready has the copies that have more than their logs. Their nodes may be down.
	Ready readyEnds   `json:",omitempty"`
	Where whereabouts `json:",omitzero"`
}

// lastHeard returns the latest known time at which records were copied. Sample must not be nil.
func (l *ledger) lastHeard() time.Time { return latestOf(l.Heard, l.Sample.Time) }

// restart returns the ledger that begins anew at a sample.
func (l *ledger) restart(next *sample, open []*txnRanges, reason string) *ledger {
	return &ledger{
		Sample: next, Open: open, Cut: l.pointAt(next), NoCut: reason,
		Transactional: l.Transactional || open != nil,
	}
}

func (l *ledger) pointAt(next *sample) *consistentPoint {
	if l.Cut == nil || next.Time.Sub(l.Cut.Time) > maxPointAge {
		return nil
	}
	return l.Cut
}

// limits returns how far the logs may be compacted and trimmed. A consistent point may remove the
// record or the commit that supersedes another, and the offset of a group that has justified a
// deletion.
func (l *ledger) limits() (floor, starts offsets) {
	if l.Sample == nil {
		return nil, nil
	}
	floor = offsets{}
	starts = l.Sample.Starts
	for topic, ends := range l.Sample.Ends {
		floor[topic] = slices.Clone(ends)
		if l.Cut != nil && topic != l.Sample.Log {
			// The consistent point is never beyond the sample.
			copy(floor[topic], l.Cut.Kept[topic])
			copy(floor[topic], l.Cut.Ends[topic])
		}
	}
	lower := func(k key, offset int64) {
		if offset < floor.of(k) {
			floor[k.Topic][k.Index] = offset
		}
	}
	for _, e := range l.Open {
		for _, r := range e.Runs {
			lower(e.Key, r.First)
		}
	}
	if l.Cut != nil {
		starts = l.Cut.Starts
		for _, at := range l.Cut.Unstable {
			lower(at.Key, at.Offset)
		}
	}
	return floor, starts
}

// advance returns the ledger at the next sample. It takes ownership of the transaction ranges in
// between.
func (l *ledger) advance(next *sample, ranges []*txnRanges) *ledger {
	w := &window{from: l.Sample, to: next, runs: map[key][]*run{}, doubts: map[epoch]bool{}}
	for _, c := range l.Commits {
		own := *c
		own.Unmarked = slices.Clone(c.Unmarked)
		w.commits = append(w.commits, &own)
	}
	for _, e := range ranges {
		w.runs[e.Key] = e.Runs
		w.addCommits(e)
	}
	for _, e := range l.Open {
		w.addOpen(e)
	}
	result := l.restart(next, nil, l.NoCut)
	result.Warm = true
	if l.Warm {
		c, err := w.findPoint()
		result.NoCut = ""
		if err != nil {
			result.NoCut = err.Error()
		} else {
			result.Cut = c
		}
	}
	// A commit that was complete before the sample has all its markers below it. So a producer
	// without any other is anchored: counting starts anew.
	for _, c := range w.commits {
		if !next.precedes(c.Shard, c.Completed) {
			c.Doubtful = c.Counted && (!l.Warm || w.doubts[epoch{c.Producer, c.Epoch}])
			c.previous = nil
			c.runs = nil
			c.kept = false
			result.Commits = append(result.Commits, c)
		}
	}
	for _, k := range w.keys() {
		e := &txnRanges{Key: k}
		for _, r := range w.runs[k] {
			result.Transactional = result.Transactional || r.Producer != none
			if r.Marker == none {
				e.Runs = append(e.Runs, openRun(r.Producer, r.Epoch, r.First))
			}
		}
		if e.Runs != nil {
			result.Open = append(result.Open, e)
		}
	}
	return result
}

func openRun(producer int64, epoch int16, first int64) *run {
	return &run{Producer: producer, Epoch: epoch, First: first, Marker: none}
}

// A window is the transactions between two samples.
type window struct {
	from, to *sample
	commits  []*commit // the commits of each producer in order
	runs     map[key][]*run
	doubts   map[epoch]bool
}

// An epoch is one epoch of one producer.
type epoch struct {
	producer int64
	epoch    int16
}

func (w *window) keys() []key {
	return slices.SortedFunc(maps.Keys(w.runs), func(a, b key) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Index, b.Index))
	})
}

// addCommits applies the records of a partition of the transaction log.
func (w *window) addCommits(e *txnRanges) {
	pending := map[string]*commit{}
	void := map[*commit]bool{}
	for i := 0; i < len(w.commits) && len(e.Events) > 0; i++ {
		if c := w.commits[i]; c.Shard == e.Key.Index && c.Completed == none {
			pending[string(c.ID)] = c
		}
	}
	for _, ev := range e.Events {
		// Kafka sends no markers if its append has timed out, and may then decide again.
		if c := pending[string(ev.ID)]; c != nil && (ev.Aborts || ev.Commit != nil) {
			void[c] = true
		} else if c != nil {
			c.Completed = ev.Offset
		}
		pending[string(ev.ID)] = ev.Commit
		if ev.Commit != nil {
			c := ev.Commit
			c.ID = ev.ID
			c.Shard = e.Key.Index
			c.Prepared = ev.Offset
			c.Completed = none
			w.commits = append(w.commits, c)
		}
	}
	if len(void) > 0 {
		w.commits = slices.DeleteFunc(w.commits, func(c *commit) bool { return void[c] })
	}
}

// addOpen joins the runs that began earlier with their parts in the window.
func (w *window) addOpen(e *txnRanges) {
	for _, open := range e.Runs {
		runs := w.runs[e.Key]
		i := slices.IndexFunc(runs, func(r *run) bool {
			return r.Producer == open.Producer && (r.Marker == none || r.Marker > open.First)
		})
		switch {
		case !w.to.Ends.has(e.Key): // its topic is deleted
		case i < 0:
			w.runs[e.Key] = append(runs, openRun(open.Producer, open.Epoch, open.First))
		case runs[i].First == none:
			runs[i].First = open.First
			runs[i].Epoch = open.Epoch
		default:
			runs[i].First = min(runs[i].First, open.First)
		}
	}
}

// identify finds the commit of each run that has one. It fails if that of any is in doubt.
func (w *window) identify() (err error) {
	type series struct {
		epoch
		key key
	}
	first := map[epoch]*commit{}
	last := map[string]*commit{}
	commits := map[series][]*commit{}
	markers := map[series][]*run{}
	for _, c := range w.commits {
		e := epoch{c.Producer, c.Epoch}
		c.previous = last[string(c.ID)]
		last[string(c.ID)] = c
		first[e] = cmp.Or(first[e], c)
		if c.Doubtful {
			w.doubts[e] = true
		}
		for _, k := range c.Unmarked {
			commits[series{e, k}] = append(commits[series{e, k}], c)
		}
	}
	for k, runs := range w.runs {
		for _, r := range runs {
			e := epoch{r.Producer, r.MarkerEpoch}
			if r.Commits && r.First != none &&
				r.MarkerEpoch > r.Epoch { // in version 2, the epoch names the transaction
				r.commit = first[e]
				if r.commit == nil {
					w.doubts[e] = true
				}
			} else if r.Commits {
				markers[series{e, k}] = append(markers[series{e, k}], r)
			}
		}
	}
	for s := range commits {
		if markers[s] == nil {
			markers[s] = []*run{} // its markers may be due
		}
	}
	for s, list := range markers {
		n, ok := w.count(list, commits[s], s.key)
		commits[s] = commits[s][n:]
		if !ok && w.to.Ends.has(s.key) {
			w.doubts[s.epoch] = true
		}
	}
	for k, runs := range w.runs {
		for _, r := range runs {
			unmarked := commits[series{epoch{r.Producer, r.Epoch}, k}]
			c := first[epoch{r.Producer, r.Epoch + 1}]
			if r.Marker == none && len(unmarked) > 0 {
				r.commit = unmarked[0]
			} else if r.Marker == none && c != nil && !c.Counted {
				r.commit = c
			}
			if r.commit != nil {
				r.commit.runs = append(r.commit.runs, placedRun{r, k})
			}
		}
	}
	for e := range w.doubts {
		return fmt.Errorf("the markers of producer %d cannot be matched with its transactions; if "+
			"that lasts, restart it or give it transaction version 2", e.producer)
	}
	return nil
}

// count gives the n-th commit marker of an epoch in a partition to the n-th commit that lists the
// partition, and returns how many it has matched. A marker without records is either a repetition
// or that of a commit without records here. It counts only if the numbers leave no choice.
func (w *window) count(markers []*run, commits []*commit, k key) (n int, ok bool) {
	due := 0
	for _, c := range commits {
		if w.to.precedes(c.Shard, c.Completed) {
			due++
		}
	}
	full := slices.DeleteFunc(slices.Clone(markers), func(r *run) bool { return r.First == none })
	switch {
	case len(markers) > len(full) && len(markers) > due && len(full) != len(commits),
		len(full) > len(commits), len(markers) < due:
		return 0, false
	case len(markers) > due:
		markers = full
	}
	for i, r := range markers {
		r.commit = commits[i]
		r.commit.Unmarked = slices.DeleteFunc(r.commit.Unmarked, func(o key) bool { return o == k })
	}
	return len(markers), true
}
