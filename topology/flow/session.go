package flow

import (
	"math"
	"time"

	"oncelog/topology"
)

// A session is open. The key of its entry ends with the time of its last record.
type session[S any] struct {
	First int64
	Value S
}

func addSessions[V, S any](
	results *Flow[Windowed[S]], in topology.Stream[V], w Windows, a Aggregator[V, S],
) {
	type sessionTx = *topology.Tx[session[S]]
	t := results.stage.topology
	name := results.stage.name
	gap := w.size.Milliseconds()
	grace := w.grace.Milliseconds()
	checkStorable[session[S]](t, name, stateAdvice)
	sendLate := lateTopic[V, session[S]](results.stage, "-late", in)
	topology.Stage(t, name, in, topology.Whole, func(tx sessionTx, b topology.Batch[V]) error {
		watermark := tx.Watermark.UnixMilli()
		var stem []byte
		for _, r := range b.Records {
			at := r.Time.UnixMilli()
			if at+grace < watermark {
				sendLate(tx, r)
				continue
			}
			stem = appendKey(stem[:0], r.Key)
			keyAt := func(millis int64) string { return string(appendNumber(stem, millis)) }
			joined := session[S]{First: at}
			last := at
			found := false
			for key, s := range tx.Range(keyAt(at-gap), keyAt(math.MaxInt64)) {
				if s.First > at+gap {
					break
				}
				if found {
					s.Value = a.Merge(joined.Value, s.Value)
				}
				found = true
				joined = session[S]{min(joined.First, s.First), s.Value}
				last = max(last, numberAt(key[len(stem):]))
				tx.Delete(key)
			}
			joined.Value = a.Add(joined.Value, r.Value)
			key := keyAt(last)
			tx.Put(key, joined)
			tx.SetTimer(key, time.UnixMilli(last+gap+grace+1))
		}
		return nil
	})
	topology.OnTimer(t, name, topology.EventTime, func(tx sessionTx, entry string) error {
		key, rest := cutKey(entry)
		s := tx.Get(entry)
		tx.Delete(entry)
		return results.emit(outputOf(tx), resultOf(key, s.First, numberAt(rest)+1, s.Value))
	})
	t.HoldBack(name, w.size+w.grace)
}
