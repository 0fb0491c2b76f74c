package inspect

import (
	"bytes"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/vfs"
)

const goldenDir = "../tests/golden/testdata"

// goldenSets returns the names of the directories that Kafka wrote.
func goldenSets(t testing.TB) []string {
	t.Helper()
	entries, err := os.ReadDir(goldenDir)
	if err != nil || len(entries) < 8 {
		t.Fatal(entries, err)
	}
	var sets []string
	for _, e := range entries {
		sets = append(sets, e.Name())
	}
	return sets
}

// dumpSections maps each section title in dump.txt to the options that Kafka's tool ran with.
var dumpSections = map[string]DumpOptions{
	"data logs, indexes, snapshots": {Deep: true, Contents: true},
	"__consumer_offsets":            {Deep: true, Contents: true, Decoder: DecodeOffsets},
	"__transaction_state":           {Deep: true, Contents: true, Decoder: DecodeTransactions},
	"__share_group_state":           {Deep: true, Contents: true, Decoder: DecodeShareGroups},
	"__cluster_metadata":            {Deep: true, Contents: true, Decoder: DecodeMetadata},
}

// Dump prints the same output as Kafka's tool for the golden directories.
func TestDumpPrintsKafkasLines(t *testing.T) {
	for _, set := range goldenSets(t) {
		t.Run(set, func(t *testing.T) {
			want, err := os.ReadFile(filepath.Join(goldenDir, set, "dump.txt"))
			if err != nil {
				t.Fatal(err)
			}
			t.Chdir(filepath.Join(goldenDir, set, "data"))
			here, _ := os.Getwd()
			compared := 0
			for _, section := range strings.Split(string(want), "== ")[1:] {
				title, lines, _ := strings.Cut(section, "\n")
				options, ok := dumpSections[title]
				if !ok {
					continue
				}
				var files []string
				heading := regexp.MustCompile(`(?m)^Dumping (.*)$`)
				for _, m := range heading.FindAllStringSubmatch(lines, -1) {
					files = append(files, m[1])
				}
				var out bytes.Buffer
				if err := Dump(vfs.OS, files, options, &out, &out); err != nil {
					t.Fatal(err)
				}
				got := strings.ReplaceAll(out.String(), here+"/", "")
				if got, want := sortGapReports(got), sortGapReports(lines); got != want {
					t.Errorf("%s: %s", title, firstDifference(got, want))
				}
				compared++
			}
			if compared == 0 {
				t.Fatal("nothing compared")
			}
		})
	}
}

// sortGapReports sorts the reports of non-consecutive offsets. Their order depends on a hash of the
// absolute paths, which differ from those of the golden run.
func sortGapReports(dump string) string {
	const title = "Non-consecutive offsets in "
	blocks := strings.Split(dump, title)
	slices.Sort(blocks[1:])
	return strings.Join(blocks, title)
}

func firstDifference(got, want string) string {
	g := strings.Split(got, "\n")
	w := strings.Split(want, "\n")
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			return "line " + g[i] + "\nwant " + w[i]
		}
	}
	return "one has more lines than the other"
}

// chdirToCopy copies a golden partition to a temporary directory, applies change, and enters that
// directory.
func chdirToCopy(t *testing.T, partition string, change func(dir string)) {
	t.Helper()
	set, name, _ := strings.Cut(partition, "/")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(goldenDir, set, "data", name))); err != nil {
		t.Fatal(err)
	}
	change(dir)
	t.Chdir(dir)
}

// edit changes bytes of a file.
func edit(t testing.TB, name string, change func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, change(data), 0o644); err != nil {
		t.Fatal(err)
	}
}

const base0 = "00000000000000000000"

// The expected output comes from running Kafka 4.4's tool on the same damage.
var dumpDamageCases = map[string]struct {
	partition string
	file      string
	change    func([]byte) []byte
	options   DumpOptions
	out, err  string // expected substrings; <dir> stands for the directory
	fails     bool
}{
	"torn tail": {
		partition: "plain/codecs-1", file: base0 + ".log",
		change: func(b []byte) []byte { return append(b, b[:70]...) },
		out:    "Found 70 invalid bytes at the end of " + base0 + ".log\n",
	},
	"flipped bit": {
		partition: "plain/codecs-1", file: base0 + ".log",
		change: func(b []byte) []byte {
			b[75] ^= 1
			return b
		},
		out: " isvalid: false\n",
	},
	"impossible length": {
		partition: "plain/codecs-1", file: base0 + ".log",
		change: func(b []byte) []byte {
			copy(b[8:], "\x00\x00\x00\x05")
			return b
		},
		out:   "Log starting offset: 0\n",
		fails: true,
	},
	"index entry with another offset": {
		partition: "plain/segments-0", file: base0 + ".index",
		change: func(b []byte) []byte {
			b[3]++
			return b
		},
		options: DumpOptions{VerifyOnly: true},
		out:     "Dumping " + base0 + ".index\n",
		err:     "Mismatches in :<dir>/" + base0 + ".index\n  Index offset: ",
	},
	"index of an odd size": {
		partition: "plain/segments-0", file: base0 + ".index",
		change:  func(b []byte) []byte { return b[:len(b)-1] },
		options: DumpOptions{SanityOnly: true},
		fails:   true,
	},
	"index position beyond the end": {
		partition: "plain/segments-0", file: base0 + ".index",
		change: func(b []byte) []byte {
			b[4] = 0x7f
			return b
		},
		fails: true,
	},
	"time index entry with another timestamp": {
		partition: "plain/segments-0", file: base0 + ".timeindex",
		change: func(b []byte) []byte {
			b[7]++
			return b
		},
		options: DumpOptions{VerifyOnly: true},
		err:     "Found timestamp mismatch in :<dir>/" + base0 + ".timeindex\n  Index timestamp: ",
	},
	"time index entry without its batch": {
		partition: "plain/segments-0", file: base0 + ".timeindex",
		change: func(b []byte) []byte {
			b[11]--
			return b
		},
		options: DumpOptions{VerifyOnly: true},
		err: "The following indexed offsets are not found in :<dir>/" + base0 +
			".timeindex\nIndexed offset: ",
	},
	"snapshot": {
		partition: "txn/txn-1", file: "00000000000000000003.snapshot",
		change: func(b []byte) []byte {
			b[12]++
			return b
		},
		out: "Dumping 00000000000000000003.snapshot\n",
		err: "Snapshot is corrupt (CRC is no longer valid). Stored crc: 1268391487. Computed " +
			"crc: 734738944\n",
	},
	"unknown file": {
		partition: "txn/txn-1", file: "partition.metadata",
		change: func(b []byte) []byte { return b },
		out:    "Dumping partition.metadata\n",
		err:    "Ignoring unknown file partition.metadata\n",
	},
}

func TestDumpReportsDamage(t *testing.T) {
	for name, tt := range dumpDamageCases {
		t.Run(name, func(t *testing.T) {
			chdirToCopy(t, tt.partition, func(dir string) {
				edit(t, filepath.Join(dir, tt.file), tt.change)
			})
			var out, stderr bytes.Buffer
			err := Dump(vfs.OS, []string{tt.file}, tt.options, &out, &stderr)
			if tt.fails != errors.Is(err, ErrDump) {
				t.Error(err)
			}
			here, _ := os.Getwd()
			if !strings.Contains(out.String(), tt.out) ||
				!strings.Contains(stderr.String(), strings.ReplaceAll(tt.err, "<dir>", here)) {
				t.Errorf("%s%s", out.String(), stderr.String())
			}
		})
	}
}

// The expected replacements of invalid UTF-8 were produced by Java.
func TestJavaText(t *testing.T) {
	for in, want := range map[string]string{
		"plain":            "plain",
		"\xff\xfe":         "��",
		"a\xc3":            "a�",
		"\xe2\x82x":        "�x",
		"\xe2\x28\xa1":     "�(�",
		"\xf0\x9f\x98":     "�",
		"\xf0\x80\x80\x80": "����",
		"\xed\xa0\x80":     "�",
		"\xc0\x80":         "��",
		"\xf4\x90\x80\x80": "����",
		"ü\xfcü":           "ü�ü",
	} {
		if got := javaText([]byte(in)); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}

func FuzzSchema(f *testing.F) {
	files, _ := filepath.Glob(goldenDir + "/coordinators/data/__*/*.log")
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		s := newScanner(bytes.NewReader(data), int64(len(data)))
		for b, _, err := s.next(); err == nil; b, _, err = s.next() {
			rr := b.Records(1 << 20)
			for rr.Next() {
				f.Add(bytes.Clone(rr.Record().Key), bytes.Clone(rr.Record().Value))
			}
			rr.Close()
		}
	}
	f.Add([]byte{}, []byte("\x01\x02\x00\x04foo\x00"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		for _, family := range families {
			if r, err := decodeCoordinatorRecord(family, key, value); err == nil {
				appendJSON(nil, r.key)
				appendJSON(nil, r.value)
			}
		}
		if _, _, o, err := decodeMetadataRecord(value); err == nil {
			appendJSON(nil, o)
		}
	})
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
