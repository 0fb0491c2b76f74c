package raftstore

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"oncelog/internal/testenv"
)

// contents formats the entries and stable values of s.
func contents(t *testing.T, s *Store) string {
	t.Helper()
	var b strings.Builder
	fmt.Fprintln(&b, bounds(t, s))
	for i := s.first; i > 0 && i <= s.last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "%d %d %x\n", l.Index, l.Term, l.Data)
	}
	for _, key := range []string{"term", "vote"} {
		fmt.Fprintf(&b, "%s %x\n", key, onDisk(t, s, key))
	}
	return b.String()
}

// tornFile simulates a power failure during the transaction that turns before into after. bbolt
// syncs the data pages before it writes a meta page. So the result has either some of the new data
// sectors, or all of them and some of the new meta sectors. data reports the second case.
func tornFile(before, after []byte, rng *rand.Rand) (file []byte, data bool) {
	const sector = 512
	metaEnd := 2 * os.Getpagesize()
	file = append([]byte(nil), before...)
	if rng.IntN(2) == 0 || len(after) < len(before) {
		file = file[:min(len(before), len(after))]
	}
	file = append(file, make([]byte, max(0, len(after)-len(file)))...)
	data = rng.IntN(2) == 0
	for at := 0; at < len(after); at += sector {
		end := min(at+sector, len(after))
		if at >= metaEnd && (data || rng.IntN(2) == 0) || at < metaEnd && data && rng.IntN(2) == 0 {
			copy(file[at:end], after[at:end])
		}
	}
	return file, data
}

// After a power failure during an operation, the store is in the state before or after it and
// accepts writes.
func TestStoreSurvivesPowerFailures(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "a.db")
	crashed := filepath.Join(dir, "crashed.db")
	rng := rand.New(rand.NewPCG(1, 9))
	s := mustOpenStore(t, name, false)
	defer s.Close()
	next := uint64(1)
	outcomes := map[string]int{}
	steps := testenv.Size(12, 60)
	crashes := testenv.Size(2, 8)
	for step := range steps {
		before := readStoreFile(t, name)
		oldState := contents(t, s)
		var err error
		switch k := rng.IntN(6); {
		case k < 3:
			logs := entries(next, next+rng.Uint64N(4))
			for _, l := range logs {
				l.Data = bytes.Repeat(l.Data, 1+rng.IntN(900))
			}
			err = s.StoreLogs(logs)
			if err == nil {
				next += uint64(len(logs))
			}
		case k == 3:
			err = s.DeleteRange(s.first, s.first+rng.Uint64N(3))
		case k == 4 && s.last > 0:
			err = s.DeleteRange(s.last, s.last+5)
			next = max(1, s.last+1)
		default:
			err = s.SetUint64([]byte([]string{"term", "vote"}[rng.IntN(2)]), rng.Uint64())
		}
		if err != nil {
			t.Fatal(step, err)
		}
		if s.last == 0 {
			next = max(next, 1)
		}
		after := readStoreFile(t, name)
		newState := contents(t, s)
		for range crashes {
			file, written := tornFile(before, after, rng)
			if err := os.WriteFile(crashed, file, 0o644); err != nil {
				t.Fatal(err)
			}
			c, err := openStore(crashed, false, discard)
			if err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
			got := contents(t, c)
			switch {
			case got == oldState:
				outcomes["before"]++
			case got == newState && written:
				outcomes["after"]++
			default:
				t.Fatalf("step %d: store has\n%s\nbefore:\n%s\nafter:\n%s",
					step, got, oldState, newState)
			}
			last := c.last
			if err := c.StoreLogs(entries(max(last, next)+1, max(last, next)+1)); err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if min(outcomes["before"], outcomes["after"]) < testenv.Size(1, 50) {
		t.Error(outcomes)
	}
}

func readStoreFile(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return data
}
