package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/bbolt"

	"oncelog/internal/testenv"
)

// Names in the metadata directory; see package raftstore.
const (
	storeFile    = "metadata.db"
	repairedFile = "metadata.db.repaired"
	ballastFile  = "reserve"
	snapshotsDir = "snapshots"
)

// populatedDir returns a metadata directory with two snapshots and a compacted log of several
// pages.
func populatedDir(t testing.TB) (dir string, im *Image) {
	dir = t.TempDir()
	c := mustOpen(t, Options{Dir: dir})
	conf := c.raft.ReloadableConfig()
	conf.TrailingLogs = 2
	noError(t, c.raft.ReloadConfig(conf))
	mustRegister(t, c, 1)
	for i := range 80 {
		partitions := 1
		if i == 50 {
			partitions = 200 // an overflow page
		}
		noError(t, c.Adopt(t.Context(), Adoption{Topics: []AdoptedTopic{{
			Name: fmt.Sprint("t", i), ID: [16]byte{1, byte(i)},
			Configs:    map[string]string{"retention.ms": "7"},
			Partitions: make([]AdoptedPartition, partitions),
		}}}))
		if i == 5 || i == 10 || i == 40 {
			noError(t, c.raft.Snapshot().Error())
		}
	}
	mustClose(t, c)
	noError(t, os.Remove(filepath.Join(dir, ballastFile)))
	name := filepath.Join(dir, storeFile)
	// Cut off the unused space, so that random flips hit pages in use.
	db, err := bbolt.Open(name, 0, &bbolt.Options{ReadOnly: true})
	noError(t, err)
	defer db.Close()
	noError(t, db.View(func(tx *bbolt.Tx) error { return os.Truncate(name, tx.Size()) }))
	return dir, c.Image()
}

func copyDir(t testing.TB, dir string) string {
	to := t.TempDir()
	noError(t, os.CopyFS(to, os.DirFS(dir)))
	return to
}

func flipBit(t testing.TB, name string, bit int) {
	data := fileContent(t, name)
	data[bit/8] ^= 1 << (bit % 8)
	noError(t, os.WriteFile(name, data, 0o644))
}

// reopen checks that ReadImage and Open either both yield want or both return the same one-line
// DamageError, which it returns.
func reopen(t *testing.T, dir string, want *Image) *DamageError {
	t.Helper()
	im, readErr := ReadImage(dir)
	c, err := Open(Options{NodeID: 1, Dir: dir, Config: testConfig(t), Logger: discard})
	if damage, ok := errors.AsType[*DamageError](err); ok {
		has, _ := HasMetadata(dir)
		if !has || fmt.Sprint(readErr) != err.Error() || strings.Contains(err.Error(), "\n") {
			t.Fatalf("Open: %v\nReadImage: %v\nHasMetadata: %t", err, readErr, has)
		}
		return damage
	}
	noError(t, errors.Join(err, readErr))
	if text := describe(want); describe(im) != text || describe(c.Image()) != text {
		t.Errorf("wrong metadata: indexes %d and %d, want %d",
			im.Index, c.Image().Index, want.Index)
	}
	mustRegister(t, c, 2)
	mustClose(t, c)
	if _, warnings, err := Verify(dir); err != nil || len(warnings) > 0 {
		t.Fatal("after a start:", warnings, err)
	}
	return nil
}

// TestBitFlips flips one random bit in one file per seed. ONCELOG_FLIPS sets the number of seeds.
func TestBitFlips(t *testing.T) {
	good, want := populatedDir(t)
	snapshots, _ := filepath.Glob(filepath.Join(good, snapshotsDir, "*", "*"))
	n, err := strconv.Atoi(os.Getenv("ONCELOG_FLIPS"))
	if err != nil {
		n = testenv.Size(6, 60)
	}
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			dir := copyDir(t, good)
			name := filepath.Join(dir, storeFile)
			if seed%3 == 0 {
				name = dir + strings.TrimPrefix(snapshots[rng.IntN(4)], good)
			}
			bit := rng.IntN(8 * len(fileContent(t, name)))
			if seed%3 == 1 {
				// Target the page's header and first element, which no entry checksum covers.
				bit = bit&^(8*os.Getpagesize()-1) + rng.IntN(8*32)
			}
			flipBit(t, name, bit)
			damage := reopen(t, dir, want)
			if damage == nil {
				return
			}
			if seed%3 == 0 || bit/8 < 2*os.Getpagesize() || damage.File != name {
				t.Fatalf("bit %d of %s: %v", bit, name, damage)
			}
			im, complete, err := Salvage(dir)
			noError(t, err)
			if complete && describe(im) != describe(want) || im.Topic("t40") == nil {
				t.Errorf("salvaged %d topics, complete: %t", im.NumTopics(), complete)
			}
		})
	}
}

func TestEitherSnapshotSuffices(t *testing.T) {
	good, want := populatedDir(t)
	for _, lost := range [][]int{{0}, {1}, {0, 1}} {
		dir := copyDir(t, good)
		states, err := filepath.Glob(filepath.Join(dir, snapshotsDir, "*", "state.bin"))
		noError(t, err)
		for _, i := range lost {
			flipBit(t, states[i], 99)
		}
		if damage := reopen(t, dir, want); (damage != nil) != (len(lost) == 2) {
			t.Errorf("without snapshots %v: %v", lost, damage)
		}
	}
	noError(t, os.RemoveAll(filepath.Join(good, snapshotsDir)))
	if reopen(t, good, want) == nil {
		t.Error("the log was never compacted")
	}
}

func TestTruncatedStoreIsNotReplaced(t *testing.T) {
	dir := t.TempDir()
	c := mustOpen(t, Options{Dir: dir})
	mustRegister(t, c, 1)
	mustClose(t, c)
	name := filepath.Join(dir, storeFile)
	for _, size := range []int{8192, 4096, 100, 10, 0} {
		noError(t, os.Truncate(name, int64(size)))
		if reopen(t, dir, c.Image()) == nil || len(fileContent(t, name)) != size {
			t.Errorf("%d bytes: opened or changed", size)
		}
	}
	noError(t, os.Remove(name))
	if reopen(t, dir, c.Image()) == nil {
		t.Error("opened without the file")
	}
}

func TestInterruptedFirstStartIsReplaced(t *testing.T) {
	name := filepath.Join(t.TempDir(), storeFile)
	s, err := openStores(filepath.Dir(name), discard)
	noError(t, err)
	initial := fileContent(t, name)
	noError(t, errors.Join(s.Stable.SetUint64([]byte("CurrentTerm"), 1), s.Close()))
	onlyTerm := fileContent(t, name)
	leftovers := [][]byte{
		nil, initial[:50], initial[:4096], initial[:8192], initial[:12288], initial,
		make([]byte, len(initial)), onlyTerm,
	}
	for _, data := range leftovers {
		dir := t.TempDir()
		noError(t, os.WriteFile(filepath.Join(dir, storeFile), data, 0o644))
		if has, err := HasMetadata(dir); has || err != nil {
			t.Errorf("%d bytes: HasMetadata: %t, %v", len(data), has, err)
		}
		if damage := reopen(t, dir, emptyImage()); damage != nil {
			t.Errorf("%d bytes: %v", len(data), damage)
		}
	}
}

// TestRebuildResumes also checks that broker configs and producer ids survive a rebuild.
func TestRebuildResumes(t *testing.T) {
	dir, im := populatedDir(t)
	old := copyDir(t, dir)
	value := "5"
	im = mustReplay(t, im,
		configRecord{kmsg.ConfigResourceTypeBroker, "", "log.retention.ms", &value},
		producerIDsRecord{-1, -1, 9000})
	rebuild := func(dir string, im *Image) *Image {
		kept, err := Rebuild(t.Context(),
			Options{NodeID: 1, Dir: dir, Config: testConfig(t), Logger: discard}, im, Adoption{})
		noError(t, err)
		if was, err := ReadImage(kept); err != nil || was.NumTopics() != 80 {
			t.Fatal("the old files are not kept:", err)
		}
		im, err = ReadImage(dir)
		noError(t, err)
		return im
	}
	want := rebuild(dir, im)
	if want.ClusterID != "c" || want.nextProducerID != 9000 ||
		want.Config(kmsg.ConfigResourceTypeBroker, "")["log.retention.ms"] != value {
		t.Error(describe(want))
	}
	noError(t, os.Rename(filepath.Join(dir, storeFile), filepath.Join(old, repairedFile)))
	if reopen(t, old, want) == nil {
		t.Fatal("opened during a repair")
	}
	im, complete, err := Salvage(old)
	if err != nil || !complete || describe(rebuild(old, im)) != describe(want) {
		t.Error(complete, err)
	}
}

func TestOrdinaryStartLogsNothing(t *testing.T) {
	used, _ := populatedDir(t)
	for _, dir := range []string{t.TempDir(), used} {
		var log bytes.Buffer
		c, err := Open(Options{
			NodeID: 1, Dir: dir, Config: testConfig(t),
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		noError(t, err)
		mustRegister(t, c, 2)
		noError(t, c.raft.Snapshot().Error())
		mustClose(t, c)
		if log.Len() > 0 {
			t.Error(log.String())
		}
	}
}
