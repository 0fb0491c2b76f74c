package relay

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// A receipt names a row by its id, its creation time and the hash of its content. Another time
// shows a new row with an old id, and another hash an update, unless a migration may have changed
// them. Only an operator can tell those apart. The name of each question is a digest of its rows,
// so an answer never deletes other rows, or a later update.

// A difference says how a row differs from its receipt.
type difference int

const (
	otherTime difference = 1 << iota
	otherContent
)

// questions has the parts of the refusal for each difference.
var questions = map[difference]struct{ what, cause string }{
	otherTime:    {"another creation time", "the ids have started again"},
	otherContent: {"another content", "any was updated"},
	otherTime | otherContent: {
		"another creation time and another content", "any is new or was updated",
	},
}

// A version is a row as it is now.
type version struct{ created, hash int64 }

// An ambiguity holds rows that may be sent ones, by id.
type ambiguity map[int64]version

// delete deletes the rows of receipts, except those that are new or updated, and returns their
// number. Changed creation times are considered only for the rows in listed.
func (r *relay) delete(
	ctx context.Context, listed outbox.Receipt, receipts ...outbox.Receipt,
) (deleted int64, _ error) {
	found := map[difference]ambiguity{}
	for _, receipt := range receipts {
		if err := r.findAmbiguous(ctx, receipt, listed, found); err != nil {
			return 0, err
		}
	}
	sent, err := r.resolve(found)
	if err != nil {
		return 0, err
	}
	// If several receipts have an id, the last one gives the row its number.
	for _, receipt := range slices.Backward(receipts) {
		if r.history.forked { // Its numbers are those of other rows.
			receipt.Sent = 0
			receipt.CountAs = ""
		}
		n, err := r.table.Delete(ctx, amend(receipt, sent))
		deleted += n
		if err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

// findAmbiguous adds the rows that differ from a receipt only in what a migration may have changed.
func (r *relay) findAmbiguous(
	ctx context.Context, receipt, listed outbox.Receipt, to map[difference]ambiguity,
) (err error) {
	retimed := r.retime(receipt, listed, anyDifference)
	reshaped := receipt.Shape != r.table.Identity().Shape
	rebuilt := r.isRebuilt(receipt)
	var hashes map[int64]int64
	if len(receipt.Hashes) > 0 && (reshaped || !slices.Equal(retimed.Created, receipt.Created)) {
		hashes, err = r.table.Changed(ctx, retimed)
	}
	for i, id := range receipt.IDs {
		hash, changed := hashes[id]
		var d difference
		if retimed.Created[i] != receipt.Created[i] {
			d |= otherTime
		}
		if changed {
			d |= otherContent
		} else if i < len(receipt.Hashes) {
			hash = receipt.Hashes[i]
		}
		isNew := d == otherTime|otherContent && rebuilt
		if d == 0 || changed && !reshaped || isNew || r.unsent[id] ||
			receipt.Created[i] == superseded {
			continue
		}
		if to[d] == nil {
			to[d] = ambiguity{}
		}
		to[d][id] = version{retimed.Created[i], hash}
	}
	return err
}

// resolve returns the rows that the operator has declared sent. It refuses if an answer is missing.
func (r *relay) resolve(found map[difference]ambiguity) (ambiguity, error) {
	sent := ambiguity{}
	for _, d := range slices.Sorted(maps.Keys(found)) {
		rows := found[d]
		ids := slices.Sorted(maps.Keys(rows))
		all := digest(d, rows)
		first := digest(d, ids[0], rows[ids[0]]) // The application may go on drawing old ids.
		switch {
		case r.takesOver(all):
			maps.Copy(sent, rows)
		case r.isUnrelated(first):
			for _, id := range ids {
				r.unsent[id] = true
			}
		default:
			return nil, r.ask("table %s was migrated, and has %s with the id of a sent row but "+
				"%s, among the ids %d to %d. If only the migration has changed them, start the "+
				"relay with --take-over %s, which deletes them. If %s, start it with "+
				"--unrelated-to %s, which sends them", r.Names, prose.Count(len(ids), "row"),
				questions[d].what, ids[0], ids[len(ids)-1], all, questions[d].cause, first)
		}
	}
	return sent, nil
}

// digest returns a short name for values. Package fmt sorts the keys of maps.
func digest(values ...any) string {
	return fmt.Sprintf("%.6x", sha256.Sum256(fmt.Append(nil, values...)))
}

// amend returns a receipt that names the present versions of some rows.
func amend(receipt outbox.Receipt, rows ambiguity) outbox.Receipt {
	if len(rows) == 0 {
		return receipt
	}
	receipt.Created = slices.Clone(receipt.Created)
	receipt.Hashes = slices.Clone(receipt.Hashes)
	for i, id := range receipt.IDs {
		v, found := rows[id]
		if !found || receipt.Created[i] == superseded {
			continue
		}
		receipt.Created[i] = v.created
		if i < len(receipt.Hashes) {
			receipt.Hashes[i] = v.hash
		}
	}
	return receipt
}
