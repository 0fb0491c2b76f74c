package topology

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/bbolt"

	"oncelog/internal/testenv"
	"oncelog/topology/internal/table"
)

// The formats of version 1, which later versions must read.
const (
	goldenPosition = `{"log":"L","next":9,"progress":"P","shape":"S"`
	goldenSnapshot = "oncelog table 1\n\x2f" + goldenPosition + "}\x00\x011\x01a\x00\x02bc\x0223" +
		"\x91\xd2\x93\x0e"
)

var goldenDatabase = map[string]string{
	"k": "1\x1a\x86\xf3\x47", "ka": "\x4b\xa3\x29\x94", "kbc": "23\xaf\x8c\x59\xd2",
	"state": goldenPosition + `,"keys":3,"bytes":6}` + "\x65\x79\xd2\x49",
}

func fillGolden(t *testing.T, to table.Table) {
	check(t, to.Apply([]table.Change{
		{Key: "bc", Value: []byte("23")}, {Key: "a", Value: []byte{}}, {Value: []byte("1")},
	}, table.Position{LogID: "L", Next: 9, Progress: "P", Shape: "S"}))
}

func entries(from table.Table, prefix string) (all []string, err error) {
	err = from.Ascend(table.Prefix(prefix), func(key string, value []byte) bool {
		all = append(all, key+"="+string(value))
		return true
	})
	return all, err
}

func dump(t *testing.T, from table.Table) string {
	all, err := entries(from, "")
	check(t, err)
	position, size := from.State()
	return fmt.Sprint(position, size, all)
}

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return data
}

// writeFile replaces a file. Truncating it instead makes some file systems flush.
func writeFile(t *testing.T, path string, data []byte) {
	t.Helper()
	os.Remove(path)
	check(t, os.WriteFile(path, data, 0o600))
}

func openDisk(t *testing.T, path string) *table.Disk {
	t.Helper()
	disk, err := table.OpenDisk(path)
	check(t, err)
	return disk
}

func TestSnapshotFormatIsFixed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0")
	memory := new(table.Memory)
	fillGolden(t, memory)
	check(t, memory.Save(path))
	equal(t, string(readFile(t, path)), goldenSnapshot)
	loaded, err := table.Load(path)
	check(t, err)
	equal(t, dump(t, loaded), "{L 9 P S  0 0} {3 6 261278167369675372} [=1 a= bc=23]")
}

func TestDatabaseFormatIsFixed(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "0")
	disk := openDisk(t, path)
	fillGolden(t, disk)
	check(t, disk.Close())
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true})
	check(t, err)
	defer db.Close()
	got := map[string]string{}
	check(t, db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("table1")).ForEach(func(key, value []byte) error {
			got[string(key)] = string(value)
			return nil
		})
	}))
	want := maps.Clone(goldenDatabase)
	state := goldenPosition + `,"keys":3,"bytes":6,"sum":261278167369675372}`
	sum := crc32.Checksum([]byte("state"+state), crc32.MakeTable(crc32.Castagnoli))
	want["state"] = string(binary.BigEndian.AppendUint32([]byte(state), sum))
	equal(t, got, want)
}

// Its state has no sum, and no proof that would let a lane use it.
func TestDatabaseOfTheFirstReleaseOpens(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0")
	db, err := bbolt.Open(path, 0o600, nil)
	check(t, err)
	check(t, db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("table1"))
		for key, value := range goldenDatabase {
			err = errors.Join(err, b.Put([]byte(key), []byte(value)))
		}
		return err
	}))
	check(t, db.Close())
	disk := openDisk(t, path)
	defer disk.Close()
	equal(t, dump(t, disk), "{L 9 P S  0 0} {3 6 0} [=1 a= bc=23]")
}

func TestSnapshotWithAnyBitFlippedOrItsEndCutIsRejected(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "0")
	reject := func(data []byte) {
		writeFile(t, path, data)
		if _, err := table.Load(path); !errors.Is(err, table.ErrDamaged) {
			t.Fatalf("%q: %v", data, err)
		}
	}
	for i := range len(goldenSnapshot) {
		reject([]byte(goldenSnapshot[:i]))
		for bit := range 8 {
			data := []byte(goldenSnapshot)
			data[i] ^= 1 << bit
			reject(data)
		}
	}
}

// The input gets a valid checksum, so that it reaches the decoder.
func FuzzSnapshot(f *testing.F) {
	f.Add([]byte(goldenSnapshot[:len(goldenSnapshot)-crc32.Size]))
	f.Add([]byte("oncelog table 1\n\x02{}\x01b\x011\x01a\x012\x01b\x00"))
	f.Add([]byte("oncelog table 1\n\x02{}\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	f.Add([]byte("oncelog table 1\n\x02{}\x01a"))
	f.Add([]byte("oncelog table 2\n"))
	path := filepath.Join(f.TempDir(), "0")
	f.Fuzz(func(t *testing.T, data []byte) {
		sum := crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli))
		writeFile(t, path, binary.BigEndian.AppendUint32(slices.Clip(data), sum))
		memory, err := table.Load(path)
		if errors.Is(err, table.ErrDamaged) {
			return
		}
		check(t, err)
		memory.Ascend(table.Span{}, func(key string, value []byte) bool {
			found, _ := memory.Get(key)
			equal(t, found, value)
			return true
		})
		check(t, memory.Save(path))
		again, err := table.Load(path)
		check(t, err)
		equal(t, dump(t, again), dump(t, memory))
	})
}

// numbered returns changes that set n keys.
func numbered(n int, value string) (changes []table.Change) {
	for i := range n {
		key := fmt.Sprintf("key%07d", i)
		changes = append(changes, table.Change{Key: key, Value: []byte(value)})
	}
	return changes
}

// A process that follows its own table saves it twice when it stops.
func TestConcurrentSavesLeaveOneWholeSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "0")
	writeFile(t, path+".123.tmp", []byte("left by a crash"))
	var savers sync.WaitGroup
	for i := range 4 {
		savers.Go(func() {
			var memory table.Memory
			memory.Apply(numbered(100, strings.Repeat("v", 2000+i)), table.Position{})
			for range 3 {
				if err := memory.Save(path); err != nil {
					t.Error(err)
				}
			}
		})
	}
	savers.Wait()
	_, err := table.Load(path)
	check(t, err)
	files, _ := os.ReadDir(dir)
	equal(t, len(files), 1)
}

func TestTablesBehaveLikeAnOrderedMap(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "0")
	random := rand.New(rand.NewPCG(1, 2))
	memory := new(table.Memory)
	disk := openDisk(t, path)
	model := map[string][]byte{}
	randomKey := func() string { return fmt.Sprint(1000 + random.IntN(400))[1:][:random.IntN(4)] }
	for round := range testenv.Size(8, 200) {
		var changes []table.Change
		for range 100 {
			c := table.Change{Key: randomKey()}
			delete(model, c.Key)
			if random.IntN(3) > 0 {
				c.Value = bytes.Repeat([]byte("v"), []int{0, 1, 50, 150, 600}[random.IntN(5)])
				model[c.Key] = c.Value
			}
			changes = append(changes, c)
		}
		prefix := randomKey()
		position := table.Position{Next: int64(round)}
		var want []string
		var size table.Size
		for _, key := range slices.Sorted(maps.Keys(model)) {
			size.Keys++
			size.Sum += table.Hash(key, model[key])
			size.Bytes += int64(len(key) + len(model[key]))
			if strings.HasPrefix(key, prefix) {
				want = append(want, key+"="+string(model[key]))
			}
		}
		clone := memory.Clone()
		before := dump(t, memory)
		for _, tested := range []table.Table{memory, disk} {
			check(t, tested.Apply(changes, position))
			equal(t, fmt.Sprint(tested.State()), fmt.Sprint(position, size))
			equal(t, fmt.Sprint(entries(tested, prefix)), fmt.Sprint(want, nil))
			for _, c := range changes {
				value, err := tested.Get(c.Key)
				check(t, err)
				equal(t, value, model[c.Key])
			}
		}
		equal(t, dump(t, clone), before)
		if round%3 == 2 {
			check(t, memory.Save(path+".snapshot"))
			loaded, err := table.Load(path + ".snapshot")
			check(t, err)
			equal(t, dump(t, loaded), dump(t, disk))
			memory = loaded
		}
	}
	check(t, disk.Close())
	disk = openDisk(t, path)
	defer disk.Close()
	equal(t, dump(t, disk), dump(t, memory))
}

// A damaged database is emptied when it is opened, or each read is right or reports the damage.
func TestDamagedDatabaseNeverReturnsWrongData(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "0")
	changes := numbered(40, strings.Repeat("v", 200))
	disk := openDisk(t, path)
	check(t, disk.Apply(changes, table.Position{Next: 1}))
	want, _ := entries(disk, "key")
	check(t, disk.Close())
	damaged := damagedCopies(readFile(t, path))
	for i := 0; i < len(damaged); i += testenv.Size(17, 1) {
		writeFile(t, path, damaged[i])
		disk := openDisk(t, path)
		if position, _ := disk.State(); position.Next > 0 {
			for _, c := range changes {
				if value, err := disk.Get(c.Key); !errors.Is(err, table.ErrDamaged) {
					equal(t, string(value), string(c.Value))
				}
			}
			if got, err := entries(disk, "key"); !errors.Is(err, table.ErrDamaged) {
				equal(t, got, want)
			}
		}
		check(t, disk.Close())
	}
}

// damagedCopies returns copies of a database that are cut, lack a page, or have a bit flipped in a
// key or a value.
func damagedCopies(file []byte) (copies [][]byte) {
	for at, page := 0, os.Getpagesize(); at < len(file); at += page {
		zeroed := bytes.Clone(file)
		clear(zeroed[at:][:page])
		copies = append(copies, file[:at], zeroed)
	}
	for at := range file {
		if bytes.HasPrefix(file[at:], []byte("kkey")) {
			for _, distance := range []int{0, 2, 10, 12} {
				flipped := bytes.Clone(file)
				flipped[at+distance] ^= 2
				copies = append(copies, flipped)
			}
		}
	}
	return copies
}

// A copy of the files of an open table is what kill -9 leaves.
func TestDatabaseSurvivesItsProcessButNotItsKernel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "0")
	crashed := filepath.Join(dir, "1")
	disk := openDisk(t, path)
	defer disk.Close()
	fillGolden(t, disk)
	boot := readFile(t, path+".open")
	if len(boot) == 0 {
		t.Skip("this system has no boot id")
	}
	for marker, keys := range map[string]int64{string(boot): 3, "another boot": 0, "": 0} {
		writeFile(t, crashed, readFile(t, path))
		writeFile(t, crashed+".open", []byte(marker))
		reopened := openDisk(t, crashed)
		_, size := reopened.State()
		equal(t, size.Keys, keys)
		check(t, reopened.Close())
	}
	_, err := table.OpenDisk(path)
	wantError(t, err, "its own Options.Dir")
}
