package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"oncelog/protocol/report"
)

// TestScripts runs testdata against the pure decisions. Run it with -rewrite to update the expected
// output, and review the diff.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := &script{now: scriptStart, memory: new(memory)}
		datadriven.RunTest(t, path, func(t *testing.T, td *datadriven.TestData) string {
			commands := map[string]func(args) string{
				"round": s.round, "topics": s.topics, "poll": s.poll, "force": s.force,
				"cutover": s.cutover, "offsets": s.offsets, "release": s.release,
				"thin": s.thin, "limits": s.limits, "reported": s.reported,
			}
			a := args{t, td}
			s.now = s.now.Add(a.duration("after"))
			return commands[td.Cmd](a)
		})
	})
}

var scriptStart = time.Date(2027, 1, 8, 9, 0, 0, 0, time.UTC)

type args struct {
	t *testing.T
	*datadriven.TestData
}

func (a args) text(key string) (value string) {
	a.MaybeScanArgs(a.t, key, &value)
	return value
}

func (a args) number(key string) (value int64) {
	a.MaybeScanArgs(a.t, key, &value)
	return value
}

func (a args) duration(key string) time.Duration {
	d, _ := time.ParseDuration(a.text(key)) // It is 0 if the argument is absent.
	return d
}

// lines returns each line of the input as a command, which is the name and the id of a topic.
func (a args) lines() (all []args) {
	for line := range strings.Lines(a.Input) {
		name, rest, err := datadriven.ParseLine(line)
		if err != nil {
			a.t.Fatal(err)
		}
		all = append(all, args{a.t, &datadriven.TestData{Cmd: name, CmdArgs: rest}})
	}
	return all
}

// A script holds the state of a director.
type script struct {
	now      time.Time
	schedule schedule
	hold     hold
	memory   *memory
	topic    limitChange
}

// round does what is due. The arguments say what takes time or fails, and whether the pending
// sample is copied.
func (s *script) round(a args) (out string) {
	outcome := func(task string) (time.Time, time.Time, error) {
		began := s.now
		s.now = s.now.Add(a.duration(task + "-takes"))
		out += task + "\n"
		if a.text("fails") == task {
			return began, s.now, errors.New("failed")
		}
		return began, s.now, nil
	}
	if a.HasArg("copied") {
		s.schedule.afterRecord()
	}
	if a.HasArg("other-topics") {
		s.schedule.hastenSettings()
	}
	if s.schedule.copiesSettings(s.now) {
		size := largeSource
		if a.HasArg("small") {
			size--
		}
		began, now, err := outcome("settings")
		s.schedule.afterSettings(began, now, size, err)
	}
	if s.schedule.samples(s.now) {
		s.schedule.afterSample(outcome("sample"))
	}
	if s.schedule.checksTopics(s.now) {
		began, now, _ := outcome("check")
		s.schedule.afterCheck(began, now)
	}
	return out + fmt.Sprint("wait ", s.schedule.wait(s.now))
}

// topics takes the mirror's topics, each listed, gone or neither. The grace period is a day.
func (s *script) topics(a args) (out string) {
	var topics []localTopic
	for _, l := range a.lines() {
		topics = append(topics, localTopic{
			l.Cmd, l.Cmd, l.HasArg("listed"), l.HasArg("gone"), l.text("as"),
		})
	}
	wanted := map[string]bool{collisionKey(a.text("new")): true}
	r, err := deletionContext{
		known: s.memory.Deleted, wanted: wanted, point: a.column("point"), now: s.now,
		diverged: a.HasArg("diverged"), expiry: s.now.Add(-24 * time.Hour),
		paused: a.HasArg("paused"),
	}.plan(topics)
	if err != nil {
		return err.Error()
	}
	s.memory.Deleted = r.deleted
	for _, id := range slices.Sorted(maps.Keys(r.deleted)) {
		d := r.deleted[id]
		out += fmt.Sprintf("%s: deleted %v ago, kept=%t", id, s.now.Sub(d.Time),
			s.memory.keeps(id))
		if d.Doubtful {
			out += ", doubtful"
		}
		out += "\n"
	}
	for _, t := range r.renamed {
		out += fmt.Sprintf("%s: renamed to %s\n", t.id, t.newName)
	}
	return out + fmt.Sprintf("replaced=%v expired=%v all=%t", r.replaced, r.expired,
		hasOnlyDeleted(topics, r.deleted))
}

// copies reads the state of partition 0 of each topic. The end is the high watermark by default.
func (s *script) copies(a args) (copies []copyState) {
	for _, l := range a.lines() {
		c := copyState{topic: l.Cmd, key: key{Topic: l.Cmd}, hasPast: l.HasArg("past")}
		if !l.HasArg("leaderless") {
			c.state = &state{
				Key: c.key, Start: l.number("start"), HW: l.number("hw"), Plain: l.number("plain"),
				End: max(l.number("end"), l.number("hw")), Problem: l.text("problem"),
				Intact: max(l.number("horizon"), l.number("start")), Stopped: l.HasArg("stopped"),
				Diverged: l.HasArg("diverged"), Proven: l.HasArg("proven"),
				ReadyEnd: l.number("ready"), Installing: l.HasArg("installing"),
				Reading: l.HasArg("reading"), Stuck: l.HasArg("stuck"),
				Silence:   max(l.duration("silence"), time.Millisecond),
				Unbroken:  l.duration("unbroken"),
				node:      int32(l.number("leader")),
				SourceEnd: cmp.Or(l.number("source-end"), l.number("sampled")),
			}
			if l.HasArg("oldest") {
				c.OldestCommit = s.now.Add(-l.duration("oldest"))
			}
			c.Written = s.now.Add(l.duration("written"))
			s.memory.amend(c.state, 0)
		}
		copies = append(copies, c)
	}
	return copies
}

// column returns the offsets that the lines have for an argument.
func (a args) column(name string) offsets {
	o := offsets{}
	for _, l := range a.lines() {
		if l.HasArg(name) {
			o[l.Cmd] = []int64{l.number(name)}
		}
	}
	return o
}

func (a args) positions(name string) (list []position) {
	for topic, ends := range a.column(name) {
		list = append(list, position{key{Topic: topic}, ends[0]})
	}
	return list
}

func describeNotes(list []report.MirrorNote) (out string) {
	for _, note := range list {
		out += note.String() + "\n"
	}
	return out
}

func (s *script) poll(a args) string {
	copies := s.copies(a)
	var stopped []string
	for _, c := range copies {
		if c.state != nil && c.Stopped {
			stopped = append(stopped, c.topic)
		}
	}
	next, changed := s.memory.withDivergences(copies, func(key) bool { return a.HasArg("held") },
		s.now)
	s.memory = next
	return fmt.Sprintf("stopped=%v changed=%t %s", stopped, changed, next.encode())
}

// force takes the consistent point from the lines. It is as old as the ledger's sample.
func (s *script) force(a args) (out string) {
	l := &ledger{Sample: &sample{Time: s.now}, Heard: s.now.Add(a.duration("stored-heard"))}
	l.Sample.Ends = a.column("sampled")
	if !a.HasArg("no-point") {
		l.Cut = &consistentPoint{Time: s.now, Ends: a.column("point"), Kept: a.column("kept")}
		l.Cut = l.Cut.withReturned(s.memory, func(string) bool { return true })
	}
	if a.HasArg("open") {
		l.Cut.Aborted = 2
		l.Cut.Unstable = a.positions("unstable")
	}
	s.memory.TwoPhase = a.HasArg("two-phase")
	if a.HasArg("unscanned") {
		l.Cut.Unscanned = []string{a.text("unscanned")}
	}
	if a.HasArg("replaced") {
		l.Cut.Ends[a.text("replaced")] = []int64{1}
	}
	f := &forcing{
		how: report.Promote{
			Force: true, KeepAll: a.HasArg("keep-all"), AcceptLoss: a.HasArg("accept-loss"),
		},
		ledger: l, memory: s.memory, heard: s.now.Add(a.duration("heard")), grace: 24 * time.Hour,
	}
	nodes := map[int32]*answer{
		1: {Ready: a.positions("ready")},
		2: {Reserves: a.positions("reserve"), Ready: a.positions("follower-ready")},
	}
	f.polled = &nodeStates{nodes: nodes}
	l.Ready, _ = l.Ready.with(map[int32]*answer{3: {Ready: a.positions("stored-ready")}})
	f.ready, _ = l.Ready.with(nodes)
	if _, waiting := chooseHolders(s.copies(a), nodes, l, f.how); waiting != nil {
		return "waits: " + describeNotes(waiting)
	}
	ends, err := f.decide(s.copies(a))
	if err != nil {
		return "refused: " + err.Error()
	}
	if f.plan.Waiting != nil {
		return "waits: " + describeNotes(f.plan.Waiting)
	}
	for _, topic := range slices.Sorted(maps.Keys(ends)) {
		out += fmt.Sprintf("%s ends at %d\n", topic, ends[topic][0].End)
	}
	return out + describeNotes(slices.Concat(f.plan.Deleted, f.torn)) +
		fmt.Sprintf("removed=%d kept=%d", f.plan.RemovedOffsets, f.plan.KeptOffsets)
}

func (s *script) cutover(a args) string {
	source := &sample{Starts: a.column("source-start"), Ends: a.column("source-end")}
	starts, waiting := compareLogs(s.copies(a), source, s.memory)
	return describeNotes(waiting) + fmt.Sprint("starts: ", starts)
}

func (s *script) offsets(a args) string {
	return describeNotes(offsetProblems(s.copies(a), a.number("own"), a.number("source"), s.now))
}

// release takes the consistent point and the pending sample from the lines.
func (s *script) release(a args) string {
	var point *consistentPoint
	if !a.HasArg("no-point") {
		point = &consistentPoint{Ends: a.column("point")}
	}
	var next *sample
	if a.HasArg("sample-age") {
		next = &sample{Time: s.now.Add(-a.duration("sample-age")), Ends: a.column("sampled")}
	}
	keys, resample := s.hold.step(point, next, s.copies(a), s.now)
	var topics []string
	for _, k := range keys {
		topics = append(topics, k.Topic)
	}
	return fmt.Sprintf("install=%v resample=%t", topics, resample)
}

// thin polls the logs. The source may have records in the gaps of the topic in the argument filled.
func (s *script) thin(a args) string {
	s.memory.Thinned = s.memory.Thinned.after(s.copies(a),
		func(c copyState) bool { return c.topic == a.text("filled") }, a.column("sampled"))
	return fmt.Sprint(s.memory.Thinned)
}
