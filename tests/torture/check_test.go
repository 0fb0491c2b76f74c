//go:build torture && linux

package torture

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

type table = map[string]int

// A stage describes a stage of an example. fold is its model, or nil if it keeps no state.
type stage struct {
	log, input string
	lanes      int32
	fold       func(*testing.T, table, record)
}

var stages = []stage{
	{"globalcount-split", "globalcount-chunks", inputPartitions, nil},
	{"globalcount-totals", "globalcount-partials", 3, foldSum},
	{"wordcount-split", "sentences", inputPartitions, nil},
	{"wordcount-counts", "wordcount-words", 4, foldSum},
	{"wordcount-top", "wordcount-changes", 1, foldTop},
	{"bank-route", "transfers", inputPartitions, nil},
	{"bank-accounts", "bank-legs", 4, foldLeg},
	{"filecount-count", "events", inputPartitions, nil},
}

func foldSum(t *testing.T, sums table, r record) { sums[r.key] += decode[int](t, r.value) }

func foldTop(t *testing.T, top table, r record) {
	top[r.key] = decode[int](t, r.value)
	keepTopTen(top)
}

func keepTopTen(counts table) {
	for len(counts) > 10 {
		delete(counts, slices.MinFunc(slices.Collect(maps.Keys(counts)), func(a, b string) int {
			return cmp.Or(counts[a]-counts[b], cmp.Compare(b, a))
		}))
	}
}

func foldLeg(t *testing.T, balances table, r record) {
	if v := decode[transfer](t, r.value); r.key == v.To {
		balances[r.key] += v.Amount
	} else if balances[r.key] >= v.Amount {
		balances[r.key] -= v.Amount
	}
}

// A commit is one transaction of a lane.
type commit struct {
	progress
	by       transaction
	consumed []record
	growth   int // of the sum of the table
}

// check checks the history, and returns the final table of each stage.
func check(t *testing.T, h *history, sent map[string][]string) map[string]table {
	final := map[string]table{}
	commits := map[string][][]commit{}
	for _, s := range stages {
		final[s.log] = table{}
		for i := range s.lanes {
			last, all := replay(t, h, s, i)
			commits[s.log] = append(commits[s.log], all)
			for key, n := range last {
				final[s.log][key] += n
			}
		}
		claims := h.topic(s.log)
		claims = slices.DeleteFunc(claims, func(r record) bool { return r.key != claimKey })
		logf(t, "%s: %d records, %d commits, %d claims, %d aborts", s.log, len(h.topic(s.input)),
			len(slices.Concat(commits[s.log]...)), len(claims), h.aborts[s.log])
	}
	words := countWords(sent["globalcount-chunks"])
	words["#chunks"] = len(sent["globalcount-chunks"]) * len(commits["globalcount-totals"])
	equal(t, "globalcount", final["globalcount-totals"], words)

	words = countWords(sent["sentences"])
	equal(t, "wordcount", final["wordcount-counts"], words)
	keepTopTen(words)
	equal(t, "top ten", final["wordcount-top"], words)

	checkMoney(t, h, slices.Concat(commits["bank-accounts"]...))
	checkTransfers(t, h, sent["transfers"], final["bank-accounts"])
	checkFiles(t, h, commits["filecount-count"], len(sent["events"]))
	return final
}

// replay compares a lane's table with the model after each transaction.
func replay(t *testing.T, h *history, s stage, index int32) (got table, commits []commit) {
	p := partition{s.log, index}
	input := h.records[partition{s.input, index}]
	got = table{}
	want := table{}
	exact := true
	var c, last commit
	for _, r := range h.records[p] {
		if !strings.HasPrefix(r.key, "\x00") {
			c.growth -= got[r.key]
			delete(got, r.key)
			if r.value != "" {
				got[r.key] = decode[int](t, r.value)
			}
			c.growth += got[r.key]
		}
		if r.key != progressKey {
			continue
		}
		c.progress = decode[progress](t, r.value)
		c.by = r.by
		if c.ID < last.ID || c.Next < last.Next {
			violation(t, "%v went back from %+v to %+v", p, last.progress, c.progress)
		}
		for ; len(input) > 0 && input[0].offset < c.Next; input = input[1:] {
			c.consumed = append(c.consumed, input[0])
			if s.fold != nil {
				s.fold(t, want, input[0])
			}
		}
		exact = exact && equal(t, fmt.Sprintf("%v at offset %d", p, r.offset), got, want)
		commits = append(commits, c)
		last = c
		c = commit{}
	}
	return got, commits
}

// checkMoney checks that no transaction changes the sum of balances and credits in flight.
func checkMoney(t *testing.T, h *history, commits []commit) {
	created := map[transaction]int{}
	for _, c := range commits {
		if _, ok := created[c.by]; ok {
			violation(t, "%+v committed twice; the broker needs transaction.version 2", c.by)
		}
		created[c.by] += c.growth
		for _, r := range c.consumed {
			if v := decode[transfer](t, r.value); r.key == v.To {
				created[c.by] -= v.Amount
			}
		}
	}
	for _, r := range h.topic("bank-legs") {
		if v := decode[transfer](t, r.value); r.key == v.To && v.From != "" {
			created[r.by] += v.Amount
		}
	}
	for by, amount := range created {
		if amount != 0 {
			violation(t, "transaction %+v changed the bank's money by %d", by, amount)
		}
	}
}

// checkTransfers checks that each transfer has one outcome, and that those explain the balances.
func checkTransfers(t *testing.T, h *history, sent []string, balances table) {
	outcomes := table{}
	once := table{}
	want := table{}
	for _, value := range sent {
		once[value] = 1
	}
	for _, r := range h.topic("rejected") {
		outcomes[r.value]++
	}
	dead := h.topic(deadLetters)
	logf(t, "bank: %d transfers, %d rejected, %d dead letters", len(sent), len(outcomes), len(dead))
	for _, r := range dead {
		outcomes[r.value]++
		if json.Valid([]byte(r.value)) {
			violation(t, "transfer %s became a dead letter", r.value)
		}
	}
	for _, r := range h.topic("bank-legs") {
		if v := decode[transfer](t, r.value); r.key == v.To {
			outcomes[r.value]++
			want[v.From] -= v.Amount
			want[v.To] += v.Amount
		}
	}
	delete(want, "")
	equal(t, "outcomes of transfers", outcomes, once)
	equal(t, "balances", balances, want)
}

// checkFiles checks that the counts on disk went through committed states only, and in order.
func checkFiles(t *testing.T, h *history, lanes [][]commit, sent int) {
	for i, commits := range lanes {
		states := []string{"batch-0-count-0"}
		count := 0
		for _, c := range commits {
			count += len(c.consumed)
			states = append(states, fmt.Sprintf("batch-%d-count-%d", c.ID, count))
		}
		states = slices.Compact(states)
		if n := len(states) - 1; states[n] != fmt.Sprintf("batch-%d-count-%d", n, sent/len(lanes)) {
			violation(t, "filecount/%d is at %s after %d batches of %d records in all",
				i, states[n], n, sent/len(lanes))
		}
		for _, name := range h.files[i] {
			at := slices.Index(states, name)
			if at < 0 {
				violation(t, "counts/%d held %s, which is not the next committed state", i, name)
				break
			}
			states = states[at+1:]
		}
		if len(states) > 0 {
			violation(t, "counts/%d did not reach %s", i, states[len(states)-1])
		}
	}
}

// topic returns the records of all partitions of a topic.
func (h *history) topic(name string) (all []record) {
	for p, records := range h.records {
		if p.topic == name {
			all = append(all, records...)
		}
	}
	return all
}

func countWords(sentences []string) table {
	counts := table{}
	for word := range strings.FieldsSeq(strings.Join(sentences, " ")) {
		counts[word]++
	}
	return counts
}

// equal reports whether two tables are equal. A difference is a violation.
func equal(t *testing.T, what string, got, want table) bool {
	for _, keys := range []table{got, want} {
		for key := range keys {
			if got[key] != want[key] {
				violation(t, "%s: %s is %d, want %d", what, key, got[key], want[key])
				return false
			}
		}
	}
	return true
}
