package topology

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"oncelog/topology/internal/lane"
	"oncelog/topology/internal/table"
)

// The scripts in testdata/lane drive a lane.Session step by step. They also fix the format of the
// lane log.
//
//	stage [depth=N] [records=N] [attempts=N] [outside] [dead-letters] [skip] [target=N]
//	                   skip sets both Skip options, and target is the id that LastBatch returns
//	open [empty] [aborted] [cluster=ID] [saved]
//	                   claim and restore, with an empty or the saved table, or an aborted claim
//	save               keep a copy of the table
//	trim offset=N      remove the input below an offset, as retention does
//	lose [input=N] [log=N]
//	                   remove all from an offset on, as a power failure or a restore does
//	send               append the words below to the input
//	remove offset=N    remove an input record, as compaction does
//	process batch=N [fail]
//	                   run attempts until the batch needs no more; fail fails each of them
//	commit [fail=N] [lost] [aborted]
//	                   prepare and commit; the commit function fails for batch N
//	progress           append the text below to the lane log as a progress record
//
// The stage counts keys. Its process function fails for the word "poison", and for a batch with
// both "oil" and "water". The word "garbled" cannot be decoded, and "big" sends 3 MiB.
func TestLaneScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/lane", func(t *testing.T, path string) {
		s := &script{transport: newFakeTransport()}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			s.d = d
			s.out.Reset()
			err := s.run()
			if err == nil && s.session != nil {
				err = s.cut()
			}
			if err != nil {
				s.printf("session ends, fatal=%t: %v", lane.IsFatal(err), err)
				s.session = nil
			}
			return s.out.String()
		})
	})
}

type script struct {
	t   *testing.T
	d   *datadriven.TestData
	out strings.Builder

	transport    *fakeTransport
	stage        *lane.Stage
	table, saved table.Memory
	session      *lane.Session
	attempts     map[int64]*lane.Attempt
}

func (s *script) printf(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

func (s *script) number(name string) (n int) {
	s.d.MaybeScanArgs(s.t, name, &n)
	return n
}

func (s *script) run() (err error) {
	f := s.transport
	switch s.d.Cmd {
	case "stage":
		s.define()
	case "open":
		if s.d.HasArg("empty") {
			s.table.Reset()
		}
		if s.d.HasArg("saved") {
			s.table = *s.saved.Clone()
		}
		s.d.MaybeScanArgs(s.t, "cluster", &f.cluster)
		written := len(f.written)
		s.attempts = map[int64]*lane.Attempt{}
		f.aborts = s.d.HasArg("aborted")
		s.session, err = lane.Open(s.t.Context(), s.stage, 0, &s.table, f)
		s.out.WriteString(strings.Join(f.written[written:], ""))
		if err == nil {
			for _, warning := range s.session.Warnings {
				s.printf("warning: %s", warning)
			}
			s.printf("restored %d records, at batch %d",
				s.session.Restored, s.session.Progress().ID)
		}
	case "send":
		f.send(s.d.Input)
	case "remove":
		offset := int64(s.number("offset"))
		f.input = slices.DeleteFunc(f.input, func(r lane.Record) bool { return r.Offset == offset })
	case "save":
		s.saved = *s.table.Clone()
	case "trim":
		f.inputStart = int64(s.number("offset"))
		f.input = slices.DeleteFunc(f.input,
			func(r lane.Record) bool { return r.Offset < f.inputStart })
		s.session = nil
	case "lose":
		s.lose()
	case "process":
		for a := s.attempts[int64(s.number("batch"))]; a != nil; {
			result, err := a.Run(s.t.Context())
			s.printf("attempt %d.%d after %v %s: %v", a.Claim, a.Number, a.Delay, keysOf(a), err)
			a = s.session.Finish(a, result, err)
		}
	case "commit":
		return s.commit()
	case "progress":
		f.appendLog([]byte(lane.ProgressKey), []byte(s.d.Input), "")
	default:
		s.d.Fatalf(s.t, "unknown command")
	}
	return err
}

func (s *script) lose() {
	f := s.transport
	cut := func(records []lane.Record, end int64) []lane.Record {
		return slices.DeleteFunc(records, func(r lane.Record) bool { return r.Offset >= end })
	}
	if s.d.HasArg("input") {
		f.inputEnd = int64(s.number("input"))
		f.input = cut(f.input, f.inputEnd)
		f.epochEnds = append(f.epochEnds, f.inputEnd)
	}
	if s.d.HasArg("log") {
		f.logEnd = int64(s.number("log"))
		f.log = cut(f.log, f.logEnd)
	}
	s.session = nil
}

func keysOf(a *lane.Attempt) (keys [][]byte) {
	for _, r := range a.Records {
		keys = append(keys, r.Key)
	}
	return keys
}

func (s *script) define() {
	t := New("app", Options{
		Depth: s.number("depth"), Records: s.number("records"), Attempts: s.number("attempts"),
		DeadLetters: s.d.HasArg("dead-letters"), SkipDeleted: s.d.HasArg("skip"),
		SkipIDs: s.d.HasArg("skip"),
	})
	add := Stage[word, Batch[string], int]
	if s.d.HasArg("outside") {
		add = Outside
	}
	process := func(_ context.Context, in Batch[word]) (b Batch[string], err error) {
		for _, r := range in.Records {
			b.Records = append(b.Records, Record[string]{Key: r.Key, Tombstone: r.Tombstone})
		}
		if s.d.HasArg("fail") || hasKey(b, "poison") || hasKey(b, "oil") && hasKey(b, "water") {
			err = errTest
		}
		return b, err
	}
	add(t, "count", Topic[word]("in"), process, func(tx *Tx[int], b Batch[string]) error {
		s.printf("commit function: batch %d, %d records", tx.ID, len(b.Records))
		value := "sent"
		if hasKey(b, "big") {
			value = strings.Repeat("x", 3<<20)
		}
		output.Send(tx, strconv.FormatInt(tx.ID, 10), value)
		countKeys(tx, b)
		if tx.ID == int64(s.number("fail")) {
			return errTest
		}
		return nil
	})
	if s.d.HasArg("target") {
		id := int64(s.number("target"))
		t.LastBatch("count", func(context.Context, int32) (int64, error) { return id, nil })
	}
	s.stage = t.plan.Stages[0]
	s.session = nil
}

// cut starts as many batches as slots and input allow.
func (s *script) cut() error {
	for {
		a, err := s.session.Cut()
		from, ok := s.session.NextRead()
		switch {
		case a != nil:
			s.attempts[a.BatchID] = a
			s.printf("cut batch %d %s", a.BatchID, keysOf(a))
		case err != nil || !ok || from == s.transport.inputEnd:
			return err
		default:
			check(s.t, s.session.Feed(s.transport.ReadInput(s.t.Context(), from, s.stage.Records)))
		}
	}
}

func (s *script) commit() error {
	if !s.session.Ready() {
		s.printf("not ready")
		return nil
	}
	tx, err := s.session.Prepare(s.t.Context())
	if err != nil {
		return err
	}
	if tx.Failure != nil {
		s.printf("retry after %v: %v", tx.Delay, tx.Failure)
	}
	if tx.Out == nil {
		return nil
	}
	if s.d.HasArg("aborted") {
		return s.session.Committed(tx, 0, errTest)
	}
	last, err := s.transport.Commit(s.t.Context(), tx.Out)
	written := s.transport.written[len(s.transport.written)-1]
	s.out.WriteString(strings.ReplaceAll(written, strings.Repeat("x", 200), "xxx..."))
	if s.d.HasArg("lost") {
		err = errTest
	}
	return s.session.Committed(tx, last, err)
}

// A progress record is either refused, or survives encoding and lets a session run.
func FuzzProgress(f *testing.F) {
	f.Add(`{"id":7,"next":1,"cuts":[3,4],"counts":[2,1],"time":5,"keys":0,"input":"I"}`)
	f.Add(`{"cuts":[3],"counts":[3],"sealed":true,"dead":[0,2]}`)
	f.Add(`{"cuts":[3],"counts":[3],"sealed":true,"dead":[-1,9]}`)
	f.Add(`{"id":9223372036854775807}`)
	f.Add(`{"cuts":[3]}`)
	f.Add(`{"sealed":true}`)
	f.Add(`null`)
	f.Fuzz(func(t *testing.T, text string) {
		p, err := lane.ParseProgress(text)
		if err != nil {
			equal(t, lane.IsFatal(err), true)
			return
		}
		encoded, _ := json.Marshal(p)
		again, err := lane.ParseProgress(string(encoded))
		check(t, err)
		equal(t, fmt.Sprint(again), fmt.Sprint(p))

		s := &script{t: t, d: &datadriven.TestData{Cmd: "open"}, transport: newFakeTransport()}
		s.define()
		s.transport.send("a b c d e")
		s.transport.appendLog([]byte(lane.ProgressKey), []byte(text), "")
		if p.Next > s.transport.inputEnd || s.run() != nil || s.cut() != nil {
			return
		}
		for _, a := range s.attempts {
			result, err := a.Run(t.Context())
			s.session.Finish(a, result, err)
		}
		check(t, s.commit())
	})
}
