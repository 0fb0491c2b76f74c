package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/outbox"
	"oncelog/protocol"
)

const relayID = "outbox-table"

// A brokerRestore shows the outbox relays an earlier receipt, as a restore of the brokers does. The
// kept rows go to a topic of their own, where the checks can tell them from the first records. The
// database's lock guards the fields.
type brokerRestore struct {
	worker  *worker
	relays  []*instance
	paused  bool // no relay may start
	crashes int  // that the relays have yet to suffer while they send rows again
	done    bool // a relay has found no more rows to send again
	gap     bool // a relay has reported lost rows
	forked  bool // the receipt is of another history
	holes   bool // the topic lacks all rows, which no receipt shows
}

// admitRelay reports whether a relay may start.
func (in *instance) admitRelay() (admitted bool) {
	in.db.locked(func() {
		in.restore.relays = append(in.restore.relays, in)
		admitted = !in.restore.paused
	})
	return admitted
}

// isResendAdvised reports whether a relay would refuse, and ask for --resend.
func (in *instance) isResendAdvised() (advised bool) {
	in.db.locked(func() { advised = in.restore.forked })
	return advised
}

// topicsToVerify returns the topics with holes, which a partial restore has named.
func (in *instance) topicsToVerify() (topics []string) {
	in.db.locked(func() {
		if in.restore.holes {
			topics = []string{resentTopic}
		}
	})
	return topics
}

// forkLocked returns a receipt of a history that has left the database's after restoredTo, if the
// database knows the run of that row.
func (s *shop) forkLocked(receipt outbox.Receipt) outbox.Receipt {
	var runs outbox.Runs
	for _, run := range s.db.counts[relayID].Runs {
		if run.After < receipt.Sent {
			runs = append(runs, run)
		}
	}
	if runs == nil || receipt.Sent == int64(len(s.db.kept)) {
		return receipt
	}
	s.restore.forked = true
	return outbox.Receipt{
		Origin: receipt.Origin, Runs: runs.Begin(outbox.Run{Name: 1, After: receipt.Sent}),
		Sent: receipt.Sent + 1 + s.restore.worker.rng.Int64N(int64(len(s.db.kept))),
	}
}

// emptyPartitionLocked returns marks by which one partition has lost all of its records.
func (s *shop) emptyPartitionLocked() outbox.Marks {
	s.db.onlyPartition = new(s.restore.worker.rng.Int32N(partitions))
	s.trace.notef("partition %d loses the records of the kept rows", *s.db.onlyPartition)
	ends := make([]outbox.End, partitions)
	ends[*s.db.onlyPartition].Offset = 1
	return outbox.Marks{resentTopic: {ID: "earlier", Ends: ends}}
}

// restoreBrokers goes back to a random kept row, and waits until the later ones are sent again.
// Those may have expired, and then only the database's count shows a new relay the gap.
func (s *shop) restoreBrokers() {
	r := &s.restore
	var receipt outbox.Receipt
	s.db.locked(func() {
		r.paused = true
		for _, relay := range r.relays {
			relay.kill()
		}
		receipt.Origin = fmt.Sprint("1/1/", s.db.timeline)
		receipt.Sent = r.worker.rng.Int64N(int64(len(s.db.kept)) + 1)
		partial := oneIn(r.worker.rng, 3)
		if partial {
			receipt.Sent = int64(len(s.db.kept))
		}
		if receipt.Sent > 0 {
			receipt.Add(s.db.kept[receipt.Sent])
		}
		r.holes = partial && receipt.Sent > 0 && oneIn(r.worker.rng, 3)
		if partial && !r.holes {
			receipt.Marks = s.emptyPartitionLocked()
		}
		if partial {
			return
		}
		s.db.restoredTo = receipt.Sent
		if oneIn(r.worker.rng, 4) {
			s.db.expiredTo = int64(len(s.db.kept))
		}
		if oneIn(r.worker.rng, 3) {
			receipt = s.forkLocked(receipt)
		}
	})
	s.trace.notef("the brokers go back to the kept row %d, with the number %d",
		s.db.restoredTo, receipt.Sent)
	value, _ := json.Marshal(receipt)
	client := r.worker.newClient()
	defer client.Close()
	s.eventually("an earlier receipt is written", func() error {
		record := &kgo.Record{Topic: receiptsTopic, Key: []byte(relayID), Value: value}
		return client.ProduceSync(s.ctx, record).FirstErr()
	})
	s.db.locked(func() {
		r.paused = false
		r.crashes = 3
		r.done = false
	})
	s.patiently("the kept rows are sent again", func() (err error) {
		s.db.locked(func() {
			if !r.done {
				err = errors.New("no relay has reached their end")
			} else if s.db.hasGap() && !r.gap {
				err = errors.New("no relay has reported the rows that have expired")
			}
		})
		return err
	})
}

// hasGap reports whether the restore has lost rows that cannot be sent again.
func (d *database) hasGap() bool { return d.expiredTo > d.restoredTo }

// noteResending may crash a relay that has just read kept rows. The caller has the database's lock.
func (in *instance) noteResending(rows []outbox.Row) {
	r := &in.restore
	if in.ctx.Err() != nil {
		return
	}
	r.done = len(rows) == 0
	if len(rows) > 1 && r.crashes > 0 && oneIn(in.worker.rng, 2) {
		r.crashes--
		in.trace.notef("%s will crash", in.worker.name)
		time.AfterFunc(upTo(in.worker.rng, 100*time.Millisecond), in.kill)
	}
}

// checkResent returns an error unless the visible records are the kept rows that the restore has
// lost, in the order of each account.
func (d *database) checkResent(logs map[topicPartition][]entry) error {
	lost := map[string][]int{}
	for number := max(d.restoredTo, d.expiredTo) + 1; number <= int64(len(d.kept)); number++ {
		if d.kept[number].Topic == nil {
			continue
		}
		partition := protocol.KeyPartition(d.kept[number].Key, partitions)
		if d.onlyPartition != nil && partition != *d.onlyPartition {
			continue
		}
		index := changeOf(d.kept[number])
		account := d.changes[index].account
		lost[account] = append(lost[account], index)
	}
	for partition := range int32(partitions) {
		tp := topicPartition{resentTopic, partition}
		for _, e := range logs[tp] {
			if !e.visible {
				continue
			}
			c := d.changes[e.write]
			if len(lost[c.account]) == 0 || lost[c.account][0] != e.write {
				return fmt.Errorf("%v has %+v at offset %d, which is not the next lost row",
					tp, *c, e.offset)
			}
			lost[c.account] = lost[c.account][1:]
		}
	}
	for account := range accounts {
		if n := len(lost[fmt.Sprint(account)]); n > 0 {
			return fmt.Errorf("%d lost rows of account %d were not sent again", n, account)
		}
	}
	return nil
}

var _ outbox.VerificationKeeper = (*outboxSession)(nil)

func (s *outboxSession) RequestVerification(_ context.Context, topic string) error {
	return s.changeVerification(topic, func(v *outbox.Verification) { v.Round++ })
}

func (s *outboxSession) StoreHoles(_ context.Context, topic string, holes []outbox.Hole) error {
	return s.changeVerification(topic, func(v *outbox.Verification) { v.Holes = holes })
}

// changeVerification commits durably, and with that all that has preceded it.
func (s *outboxSession) changeVerification(topic string, change func(*outbox.Verification)) error {
	return s.run(func(d *database) {
		v := d.verifications[topic]
		change(&v)
		v.Holes = slices.Clip(v.Holes)
		d.verifications = map[string]outbox.Verification{topic: v}
		d.unconfirmed = nil
	})
}

func (s *outboxSession) Verifications(
	context.Context,
) (all map[string]outbox.Verification, err error) {
	err = s.run(func(d *database) { all = d.verifications })
	return all, err
}
