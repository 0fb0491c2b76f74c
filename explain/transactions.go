package explain

import (
	"cmp"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

func (f *facts) openTransaction(producerID int64) *survey.Transaction {
	i := slices.IndexFunc(f.txns.Open, func(t survey.Transaction) bool {
		return t.ProducerID == producerID
	})
	if i < 0 {
		return nil
	}
	return &f.txns.Open[i]
}

// describeOpen adds the age and the owner of t to x, and the way to end it.
func (f *facts) describeOpen(x *Finding, t *survey.Transaction) {
	age := millis(t.AgeMillis)
	if !t.IsOngoing() {
		var waiting []string
		for _, p := range t.Partitions {
			waiting = append(waiting, partitionName(p))
		}
		x.show("It began %s ago and is in state %s: markers are missing in %s.",
			span(age), t.State, prose.Abridge(waiting))
		x.Remedy = "Its outcome is decided. It ends when those partitions can be written again:"
		x.run(f.command("cluster", nil))
		return
	}
	if t.AwaitsOwner() {
		x.show("It has been open for %s. It has no timeout, and waits for its owner.", span(age))
	} else {
		x.show("It has been open for %s, and times out in %s.", span(age),
			span(millis(t.TimeoutMillis)-age))
	}
	if o := t.Owner; o != nil {
		state := "has disconnected"
		if o.Connected {
			state = "is still connected"
		}
		x.show("Its owner is client %s (%s), which last used it %s ago and %s.",
			who(o.ClientID, o.Host), o.Principal, span(f.ago(o.LastUse)), state)
	}
	if t.AwaitsOwner() { // the abort is no command, since people paste those
		x.Remedy = "Start the application that owns it, which commits or aborts it. " +
			survey.AbortWarning
		x.run(f.command("transactions describe", &t.ID))
		return
	}
	x.Remedy = "Let its producer commit, or abort it, which discards its records and fences the " +
		"producer:"
	x.run(f.command("transactions abort", &t.ID))
}

// waitsAt reports whether the subject has read a blocked partition up to its last stable offset,
// and is therefore waiting.
func (f *facts) waitsAt(b survey.BlockedPartition) bool {
	if f.subject != Group {
		return true
	}
	committed, uncommitted := f.isolation(b.Topic)
	at, _ := f.position(b.TopicPartition)
	return (committed || !uncommitted) &&
		slices.ContainsFunc(f.partitions, func(p partitionFacts) bool {
			return p.TopicPartition == b.TopicPartition &&
				(p.Lag.ReadCommitted == 0 || at.Offset >= b.LastStable)
		})
}

func openTransactions(f *facts) (found []Finding) {
	hanging := Finding{
		Code: "hanging-transaction", Severity: Warning,
		Cause: "A hanging transaction blocks read_committed consumers, and will never end by " +
			"itself.",
		Remedy: "Abort it, which discards its records:",
	}
	unknown := Finding{
		Code: "open-transaction", Severity: Warning,
		Cause:  "An open transaction blocks read_committed consumers, and its owner is unknown.",
		Remedy: "Ask again as a user who may read the topic and describe all transactional ids.",
	}
	blocks := map[*survey.Transaction][]string{}
	for _, b := range f.txns.Blocked {
		line := text("%s cannot be read beyond offset %d, with %s behind it.",
			partitionName(b.TopicPartition), b.LastStable, prose.Count(b.Waiting.Records, "record"))
		var h survey.Holder
		if len(b.Holders) > 0 {
			h = b.Holders[0]
		}
		switch t := f.openTransaction(h.ProducerID); {
		case f.subject == Transaction && h.TransactionalID != f.name:
		case h.Verdict == survey.Hanging:
			hanging.show("%s No coordinator knows the transaction of producer %d.", line,
				h.ProducerID)
			hanging.stallIf(f.waitsAt(b))
			hanging.run(f.command("transactions abort", nil, flag{"--topic", b.Topic},
				flag{"--partition", text("%d", b.Partition)},
				flag{"--offset", text("%d", h.FirstOffset)}))
		case !f.waitsAt(b):
		case h.Verdict == survey.Live && t != nil:
			blocks[t] = append(blocks[t], line)
		case (b.Error != "" || h.Verdict == survey.Unknown) && f.oldAt(b):
			unknown.show("%s (%s)", line, cmp.Or(b.Error, h.Reason))
			unknown.stallIf(true)
		}
	}
	for i := range f.txns.Open {
		t := &f.txns.Open[i]
		own := f.subject == Transaction && t.ID == f.name
		if len(blocks[t]) == 0 && !own || millis(t.AgeMillis) < f.hold() {
			continue
		}
		x := Finding{Code: "open-transaction", Severity: Standstill}
		x.Cause = text("The open transaction of %s blocks read_committed consumers.", quoted(t.ID))
		if len(blocks[t]) == 0 {
			x.Cause = text("The transaction of %s does not end.", quoted(t.ID))
		}
		if t.AwaitsOwner() {
			x.Code = "awaiting-owner"
		}
		f.describeOpen(&x, t)
		x.Evidence = append(x.Evidence, blocks[t]...)
		found = append(found, x)
	}
	return slices.Concat(withEvidence(hanging), found, withEvidence(unknown))
}

// oldAt reports whether the record at the last stable offset has waited longer than Patience.
func (f *facts) oldAt(b survey.BlockedPartition) bool {
	return slices.ContainsFunc(f.partitions, func(p partitionFacts) bool {
		return p.TopicPartition == b.TopicPartition && p.firstRecent > b.LastStable
	})
}

func pendingOffsets(f *facts) (found []Finding) {
	byProducer := map[int64][]string{}
	for _, p := range f.history.Pending {
		if f.since(p.Time) >= f.hold() {
			byProducer[p.ProducerID] = append(byProducer[p.ProducerID],
				text("%s-%d", p.Topic, p.Partition))
		}
	}
	for _, p := range f.history.Pending {
		partitions := byProducer[p.ProducerID]
		delete(byProducer, p.ProducerID)
		if partitions == nil {
			continue
		}
		x := Finding{Code: "pending-offsets", Severity: Standstill}
		owner := text("producer %d", p.ProducerID)
		x.show("The offsets of %s have been pending for %s. Until they are decided, a starting "+
			"consumer gets UNSTABLE_OFFSET_COMMIT.", prose.Abridge(partitions),
			span(f.since(p.Time)))
		x.Remedy = "Find the transaction and end it:"
		x.run(f.command("transactions", nil))
		if t := f.openTransaction(p.ProducerID); t != nil {
			owner = quoted(t.ID)
			x.Commands = nil
			f.describeOpen(&x, t)
		}
		x.Cause = text("The group's offsets wait in an open transaction of %s.", owner)
		found = append(found, x)
	}
	return found
}

// stillTimedOut reports whether the subject's latest transaction is the one that timed out.
func (f *facts) stillTimedOut() bool {
	return strings.HasSuffix(f.txn.State, "Abort") && !f.timeout.Last.Before(f.txn.Started) &&
		!f.timeout.Last.IsZero()
}

func timedOut(f *facts) []Finding {
	age := f.timeout.Now.Sub(f.timeout.Last)
	if f.timeout.Last.IsZero() || age > f.recent() && !f.stillTimedOut() {
		return nil
	}
	x := Finding{
		Code: "timed-out", Severity: Warning,
		Cause: "The broker aborted a transaction because it took longer than its timeout.",
		Remedy: "Commit sooner, or raise the producer's transaction.timeout.ms. A producer that " +
			"calls this fatal must be restarted.",
	}
	x.show("It timed out %s ago. The timeout is %s.", span(age), span(millis(f.txn.TimeoutMillis)))
	x.stallIf(f.stillTimedOut())
	if f.stillTimedOut() {
		x.show("No transaction has begun since.")
	}
	return []Finding{x}
}

func fenced(f *facts) (found []Finding) {
	seen := map[string]bool{}
	for t := range f.problems(report.Failed) {
		id := t.TransactionalID
		if !isFencing(t.Code) || id == "" || seen[id] || f.stillTimedOut() ||
			f.subject == Transaction && f.timeout.Now.Sub(f.timeout.Last) < f.recent() {
			continue
		}
		seen[id] = true
		x := Finding{Code: "fenced", Severity: Warning}
		x.Cause = text("A producer of %s is fenced, because its transaction was aborted or "+
			"another producer uses the same transactional id.", quoted(id))
		x.show("%s of client %s got %s %s.", t.API, clientName(t.client), errorName(t.Code),
			f.often(t))
		x.Remedy = "Restart the fenced producer. Each running producer needs its own " +
			"transactional.id."
		for _, c := range f.clients {
			uses := slices.ContainsFunc(c.Transactions,
				func(n report.NameUse) bool { return n.Name == id })
			if started := lastUse(c, "InitProducerID"); uses && c != t.client && !started.IsZero() {
				x.Cause = text("Two producers use the transactional id %s, and the later one has "+
					"fenced the earlier.", quoted(id))
				x.show("Client %s initialized it %s ago.", clientName(c), span(f.ago(started)))
				x.Remedy = "Give each producer its own transactional.id, and restart the " +
					"fenced one."
			}
		}
		x.stallIf(t.client.Open > 0 && !lastUse(t.client, "InitProducerID").After(t.Last) &&
			!f.isolated(t))
		found = append(found, x)
	}
	return found
}
