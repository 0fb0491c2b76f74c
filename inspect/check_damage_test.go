package inspect

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/vfs"
)

// The first and last segment of the golden partition txn-0.
const (
	seg0    = "/" + base0
	lastSeg = "/00000000000000000033"
)

func flip(i int) func([]byte) []byte {
	return func(b []byte) []byte {
		b[i] ^= 1
		return b
	}
}

func cutBy(n int) func([]byte) []byte {
	return func(b []byte) []byte { return b[:len(b)-n] }
}

func appendZeros(n int) func([]byte) []byte {
	return func(b []byte) []byte { return append(b, make([]byte, n)...) }
}

func replaceWith(s string) func([]byte) []byte {
	return func([]byte) []byte { return []byte(s) }
}

// damageCases pairs a change to one file of a golden directory with the finding it must cause.
var damageCases = map[string]struct {
	set, file string
	change    func([]byte) []byte // nil removes the file
	severity  Severity
	want      string // substring of "path: text"
}{
	"flipped record": {
		"txn", "txn-0" + seg0 + ".log", flip(70),
		Error, "txn-0" + seg0 + ".log: batch at 0 (offset 0): corrupt batch: CRC",
	},
	"impossible length": {
		"txn", "txn-0" + seg0 + ".log", func(b []byte) []byte {
			b[8] = 0x80
			return b
		},
		Error, "whole batches with",
	},
	"torn in the middle of the log": {
		"txn", "txn-0" + seg0 + ".log", cutBy(10),
		Error, "before the end of the segment",
	},
	"torn at the end": {
		"txn", "txn-0" + lastSeg + ".log", cutBy(10),
		Error, "after a clean stop",
	},
	"torn at the end, killed": {
		"killed", "killed-0/00000000000000000013.log", cutBy(10),
		Warning, "are not a whole batch: the next start truncates them",
	},
	"zeros at the end, killed": {
		"killed", "killed-0/00000000000000000013.log", appendZeros(99),
		Warning, "99 zeros at the end",
	},
	"a segment is missing": {
		"txn", "txn-0/00000000000000000012.log", nil,
		Error, "the offsets from 12 to 13 are missing",
	},
	"the last segment is missing": {
		"txn", "txn-0" + lastSeg + ".log", nil,
		Error, "its end was 37 when it was closed",
	},
	"offsets go back": {
		"txn", "txn-0" + lastSeg + ".log", func(b []byte) []byte { return append(b, b...) },
		Error, "expected an offset of at least 37",
	},
	"leader epoch of a batch": {
		"epochs", "epochs-0/00000000000000000009.log", flip(15),
		Error, "leader-epoch-checkpoint: offset 9 has epoch",
	},
	"leader epochs": {
		"epochs", "epochs-0/leader-epoch-checkpoint", replaceWith("0\n1\n"),
		Warning, "rebuilt from the log",
	},
	"index is missing": {
		"plain", "segments-0" + seg0 + ".index", nil,
		Warning, ".index: missing",
	},
	"index of an odd size": {
		"plain", "segments-0" + seg0 + ".index", cutBy(1),
		Warning, "not a whole number of entries",
	},
	"index offset": {
		"plain", "segments-0" + seg0 + ".index", flip(3),
		Warning, "entry 0: offset",
	},
	"index position": {
		"plain", "segments-0" + seg0 + ".index", flip(7),
		Warning, "entry 0: no batch begins at",
	},
	"index beyond the end": {
		"plain", "segments-0" + seg0 + ".index", func(b []byte) []byte {
			b[len(b)-4] = 0x7f
			return b
		},
		Warning, "1 entries point beyond the end",
	},
	"index of zeros": {
		"plain", "segments-0" + seg0 + ".index", func(b []byte) []byte {
			clear(b)
			return b
		},
		Warning, "bytes after its entries",
	},
	"time index timestamp": {
		"plain", "segments-0" + seg0 + ".timeindex", flip(7),
		Warning, "entry 0: timestamp",
	},
	"time index offset": {
		"plain", "segments-0" + seg0 + ".timeindex", flip(11),
		Warning, "entry 0: no batch ends with offset",
	},
	"time index is short": {
		"plain", "segments-0" + seg0 + ".timeindex", cutBy(12),
		Warning, "the largest timestamp of the segment",
	},
	"transaction index is missing": {
		"txn", "txn-0/00000000000000000014.txnindex", nil,
		Error, "read_committed consumers would see it",
	},
	"transaction index is torn": {
		"txn", "txn-0/00000000000000000014.txnindex", cutBy(3),
		Warning, "rebuilt on demand",
	},
	"transaction index producer": {
		"txn", "txn-0/00000000000000000014.txnindex", flip(9),
		Error, "there is no abort marker of that producer",
	},
	"transaction index first": {
		"txn", "txn-0/00000000000000000014.txnindex", flip(17),
		Error, "it began at",
	},
	"transaction index last stable": {
		"txn", "txn-0/00000000000000000014.txnindex", flip(33),
		Error, "the last stable offset was",
	},
	"snapshot is damaged": {
		"txn", "txn-1/00000000000000000003.snapshot", flip(20),
		Warning, "the next start ignores it",
	},
	"snapshot of another log": {
		"txn", "txn-1/00000000000000000003.snapshot", wrongSequence,
		Error, "producer 2: last sequence",
	},
	"topic id is missing": {
		"txn", "txn-1/partition.metadata", nil,
		Error, "topic ID of the records is unknown",
	},
	"topic id": {
		"txn", "txn-1/partition.metadata", replaceWith("version: 0\n"),
		Error, "malformed partition.metadata",
	},
	"checkpoint": {
		"txn", "recovery-point-offset-checkpoint", replaceWith("0\n5\nx\n"),
		Warning, "malformed checkpoint",
	},
	"properties": {
		"txn", "meta.properties", replaceWith("version=1\n"),
		Error, "unusable meta.properties",
	},
	"properties are missing": {
		"txn", "meta.properties", nil,
		Warning, "node ID is unknown",
	},
	"coordinator's record": {
		"coordinators", "__transaction_state-2" + seg0 + ".log", badRecord,
		Error, "record at offset 0: Could not read record",
	},
	"damage marker": {
		"txn", "txn-1/damage.txt", replaceWith("lost it\n"),
		Error, "txn-1/damage.txt: lost it",
	},
	"unknown file": {
		"txn", "txn-1/notes.txt", replaceWith("x"),
		Note, "unknown file",
	},
	"nothing was kept": {
		"txn", "txn-1/" + base0 + ".log.cut.1", replaceWith("x"),
		Note, "kept by a recovery: 0 records",
	},
	"window file is damaged": {
		"txn", "txn-1/00000000000000000003.window", replaceWith("x"),
		Warning, "00000000000000000003.window: ",
	},
	"window file without snapshot": {
		"txn", "txn-1/00000000000000000002.window", replaceWith("x"),
		Note, "its snapshot is missing",
	},
	"snapshot is short": {
		"txn", "txn-1/00000000000000000003.snapshot", cutBy(9),
		Warning, "the next start ignores it",
	},
	"snapshot beyond the end": {
		"txn", "txn-1/00000000000000000099.snapshot", replaceWith("x"),
		Warning, "lies beyond the end of the log",
	},
	"zeros in the middle": {
		"txn", "txn-0" + lastSeg + ".log", func(b []byte) []byte {
			clear(b[80:110])
			return b
		},
		Error, "followed by",
	},
	"zeros at the end": {
		"txn", "txn-0" + lastSeg + ".log", appendZeros(99),
		Error, "after a clean stop",
	},
	"time index is missing": {
		"plain", "segments-0" + seg0 + ".timeindex", nil,
		Warning, ".timeindex: missing",
	},
	"log start beyond the end": {
		"txn", "log-start-offset-checkpoint", replaceWith("0\n1\ntxn 0 99\n"),
		Warning, "the next start resets the log to that offset",
	},
	"high watermark beyond the end": {
		"txn", "replication-offset-checkpoint", replaceWith("0\n1\ntxn 0 99\n"),
		Warning, "the high watermark is 99",
	},
	"compacted beyond the end": {
		"txn", "cleaner-offset-checkpoint", replaceWith("0\n1\ntxn 0 99\n"),
		Warning, "compacted up to 99",
	},
	"left by an interrupted write": {
		"txn", "txn-1/leader-epoch-checkpoint.tmp", replaceWith(""),
		Note, "interrupted write",
	},
	"awaits deletion": {
		"txn", "txn-1/" + base0 + ".log.deleted", replaceWith(""),
		Note, "awaits deletion",
	},
	"interrupted compaction": {
		"txn", "txn-1/" + base0 + ".log.cleaned", replaceWith("x"),
		Warning, "interrupted",
	},
	"no partition": {
		"txn", "junk/x", replaceWith("x"),
		Error, "junk: not a partition",
	},
	"stray partition": {
		"txn", "txn-1.0123456789abcdef0123456789abcdef-stray/x", replaceWith(""),
		Note, "stray partition",
	},
}

func TestCheckFindsDamage(t *testing.T) {
	for name, tt := range damageCases {
		t.Run(name, func(t *testing.T) {
			wantFinding(t, checkDamaged(t, tt.set, tt.file, tt.change), tt.severity, tt.want)
		})
	}
}

func TestCheckCountsSalvagedRecords(t *testing.T) {
	batches := fileOf(t, "txn", "txn-0"+lastSeg+".log")
	r := checkDamaged(t, "txn", "txn-1"+seg0+".log.cut", replaceWith(string(batches)))
	wantFinding(t, r, Note, "kept by a recovery: 2 records in 4 whole batches")
}

func wantFinding(t *testing.T, r CheckReport, severity Severity, text string) {
	t.Helper()
	for _, f := range r.Findings {
		if f.Severity == severity && strings.Contains(f.Path+": "+f.What, text) {
			return
		}
	}
	t.Errorf("no %s contains %q: %q", severity, text, r.Findings)
}

// checkDamaged changes, creates or (if change is nil) removes a file in an in-memory copy of a
// golden directory and checks the copy. The test fails if the check writes anything.
func checkDamaged(t *testing.T, set, file string, change func([]byte) []byte) CheckReport {
	t.Helper()
	disk := vfs.NewMem()
	name := "/data/" + file
	loadGolden(t, set, disk, "/data")
	var err error
	if change == nil {
		err = disk.Remove(name)
	} else {
		data, _ := vfs.ReadFile(disk, name, 1<<20) // nil for a new file
		err = errors.Join(disk.MkdirAll(filepath.Dir(name), 0o755),
			putFile(disk, name, change(data)))
	}
	if err != nil {
		t.Fatal(err)
	}
	readOnly := vfs.Inject(disk, func(op vfs.Op) error {
		if op.Kind.Changes() || op.Kind == vfs.OpSetModTime {
			t.Errorf("the check changed the directory: %v", op)
		}
		return nil
	})
	var streamed []Finding
	r, err := Check(readOnly, "/data", CheckOptions{
		Found: func(f Finding) { streamed = append(streamed, f) },
	})
	if err != nil || !slices.Equal(streamed, r.Findings) {
		t.Fatalf("Found got %v, the report has %v; %v", streamed, r.Findings, err)
	}
	return r
}

func fileOf(t *testing.T, set, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(goldenDir, set, "data", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}
