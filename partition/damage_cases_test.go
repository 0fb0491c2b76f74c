package partition

import (
	"strings"

	"oncelog/log"
	"oncelog/logdir"
)

// damageCases lists kinds of damage and their expected outcomes.
var damageCases = []struct {
	name    string
	clean   bool // a clean shutdown precedes the damage, instead of a kill
	want    int
	wantLog string // expected in the log; if empty, there must be no warning
	damage  func(d *damagedDir)
}{
	{"a flipped bit of a record, killed", false, truncated, "records=",
		func(d *damagedDir) { d.change(d.file(1, ".log"), flipRecordBit) }},
	{"a flipped bit of a record that was trusted", true, intact, "",
		func(d *damagedDir) { d.change(d.file(1, ".log"), flipRecordBit) }},
	{"a flipped bit of the last batch, killed", false, truncated, "truncated the log",
		func(d *damagedDir) {
			d.change(d.file(-1, ".log"), func(b []byte) []byte { return flipAt(len(b) - 1)(b) })
		}},
	{"a wrong length, killed", false, truncated, "records=",
		func(d *damagedDir) { d.change(d.file(0, ".log"), flipAt(9)) }},
	{"a wrong length, read", true, offline, "00000000000000000",
		func(d *damagedDir) { d.change(d.file(1, ".log"), flipAt(9)) }},
	{"a torn tail, killed", false, truncated, "truncated the log",
		func(d *damagedDir) { d.change(d.file(-1, ".log"), cutBy(7)) }},
	{"a torn tail after a clean stop", true, offline, "remove /data/t-0/damage.txt",
		func(d *damagedDir) { d.change(d.file(-1, ".log"), cutBy(7)) }},
	{"trailing zeros, killed", false, intact, "truncated the log",
		func(d *damagedDir) {
			d.change(d.file(-1, ".log"), func(b []byte) []byte {
				return append(b, make([]byte, 9000)...)
			})
		}},
	{"trailing zeros after a clean stop", true, intact, "truncated the log",
		func(d *damagedDir) {
			d.change(d.file(-1, ".log"), func(b []byte) []byte {
				return append(b, make([]byte, 9000)...)
			})
		}},
	{"trailing garbage, killed", false, intact, "truncated the log",
		func(d *damagedDir) {
			d.change(d.file(-1, ".log"), func(b []byte) []byte {
				return append(b, "garbage garbage garbage"...)
			})
		}},
	{"a segment is missing, killed", false, truncated, "records=",
		func(d *damagedDir) { d.remove(d.file(1, ".log")) }},
	{"a segment is missing", true, offline, "is missing",
		func(d *damagedDir) { d.remove(d.file(1, ".log")) }},
	{"the first segment is missing", true, offline, "is missing",
		func(d *damagedDir) { d.remove(d.file(0, ".log")) }},
	{"the last segment is missing", true, offline, "is missing",
		func(d *damagedDir) { d.remove(d.all(log.FileName(d.bases[len(d.bases)-1], ".log"))...) }},
	{"all segments are missing", true, offline, "is missing",
		func(d *damagedDir) { d.remove(d.all(".log")...) }},
	{"a segment is shorter", true, offline, "it had",
		func(d *damagedDir) { d.change(d.file(1, ".log"), cutBy(100)) }},
	{"a foreign segment", true, offline, "wasn't there",
		func(d *damagedDir) {
			overwrite(d.t, d.disk, "/data/t-0/"+log.FileName(1000, ".log"),
				readFile(d.t, d.disk, d.file(0, ".log")))
		}},

	{"an index is missing", true, intact, "rebuilt index",
		func(d *damagedDir) { d.remove(d.file(1, ".index")) }},
	{"all indexes are missing", true, intact, "rebuilt index",
		func(d *damagedDir) { d.remove(append(d.all(".index"), d.all(".timeindex")...)...) }},
	{"all indexes are missing, killed", false, intact, "recovered segments",
		func(d *damagedDir) { d.remove(append(d.all(".index"), d.all(".timeindex")...)...) }},
	{"an index is shorter", true, intact, "rebuilt index",
		func(d *damagedDir) { d.change(d.file(1, ".index"), cutBy(8)) }},
	{"a time index is empty", true, intact, "rebuilt index",
		func(d *damagedDir) {
			d.change(d.file(1, ".timeindex"), func([]byte) []byte { return nil })
		}},
	{"an index of zeros", true, intact, "rebuilt index",
		func(d *damagedDir) {
			d.change(d.file(1, ".index"), func(b []byte) []byte {
				clear(b)
				return b
			})
		}},
	{"a wrong position in an index", true, intact, "rebuilt index",
		func(d *damagedDir) { d.change(d.file(1, ".index"), flipAt(7)) }},

	{"a transaction index is missing", true, intact, "rebuilding transaction index",
		func(d *damagedDir) { d.remove(d.all(".txnindex")[0]) }},
	{"all transaction indexes are missing", true, intact, "rebuilding transaction index",
		func(d *damagedDir) { d.remove(d.all(".txnindex")...) }},
	{"a transaction index is empty", true, intact, "rebuilding transaction index",
		func(d *damagedDir) {
			d.change(d.all(".txnindex")[0], func([]byte) []byte { return nil })
		}},
	{"a transaction index is torn", true, intact, "rebuilding transaction index",
		func(d *damagedDir) { d.change(d.all(".txnindex")[0], cutBy(5)) }},
	{"a transaction index of zeros", true, intact, "rebuilding transaction index",
		func(d *damagedDir) {
			d.change(d.all(".txnindex")[1], func(b []byte) []byte {
				clear(b)
				return b
			})
		}},
	{"a transaction index of garbage", true, intact, "rebuilding transaction index",
		func(d *damagedDir) {
			d.change(d.all(".txnindex")[0], func(b []byte) []byte {
				return []byte(strings.Repeat("x", len(b)))
			})
		}},
	{"all transaction indexes are missing, killed", false, intact, "recovered segments",
		func(d *damagedDir) { d.remove(d.all(".txnindex")...) }},

	{"a snapshot is damaged", true, intact, "producer snapshot is unusable",
		func(d *damagedDir) {
			d.change(d.all(".snapshot")[len(d.all(".snapshot"))-1], flipAt(12))
		}},
	{"all snapshots are missing", true, intact, "",
		func(d *damagedDir) { d.remove(d.all(".snapshot")...) }},
	{"a window file is damaged", true, intact, "window file is unusable",
		func(d *damagedDir) { d.change(d.all(".window")[len(d.all(".window"))-1], flipAt(20)) }},
	{"all window files are missing", true, intact, "",
		func(d *damagedDir) { d.remove(d.all(".window")...) }},
	{"all snapshots are damaged, killed", false, intact, "",
		func(d *damagedDir) {
			for _, name := range d.all(".snapshot") {
				d.change(name, flipAt(3))
			}
		}},

	{"the leader epochs are missing", true, intact, "rebuilding leader epochs",
		func(d *damagedDir) { d.remove("/data/t-0/leader-epoch-checkpoint") }},
	{"the leader epochs are damaged", true, intact, "rebuilding leader epochs",
		func(d *damagedDir) { d.change("/data/t-0/leader-epoch-checkpoint", cutBy(4)) }},
	{"the recovery points are damaged", true, intact, "checkpoint is unusable",
		func(d *damagedDir) { d.change("/data/"+logdir.RecoveryPointFile, cutBy(4)) }},
	{"the recovery points are missing, killed", false, intact, "recovered segments",
		func(d *damagedDir) { _ = d.disk.Remove("/data/" + logdir.RecoveryPointFile) }},
	{"the high watermarks are damaged", true, intact, "checkpoint is unusable",
		func(d *damagedDir) {
			overwrite(d.t, d.disk, "/data/"+logdir.HighWatermarkFile, []byte("0\nx\n"))
		}},
	{"the high watermarks are missing", true, intact, "",
		func(d *damagedDir) { d.remove("/data/" + logdir.HighWatermarkFile) }},
	{"the manifest is damaged", true, intact, "ignoring invalid shutdown manifest",
		func(d *damagedDir) { d.change("/data/"+logdir.ManifestFile, flipAt(20)) }},
	{"the clean-shutdown marker is missing", true, intact, "recovered segments",
		func(d *damagedDir) { d.remove("/data/" + logdir.CleanShutdownFile) }},
	{"partition.metadata is missing", true, intact, "restored partition.metadata",
		func(d *damagedDir) { d.remove("/data/t-0/partition.metadata") }},
	{"partition.metadata is damaged", true, intact, "restored partition.metadata",
		func(d *damagedDir) { d.change("/data/t-0/partition.metadata", cutBy(6)) }},

	{"foreign files", true, intact, "",
		func(d *damagedDir) {
			for _, name := range []string{
				"/data/notes.txt", "/data/t-0/notes.txt", "/data/t-0/00000000000000000007.foreign",
				"/data/t-0/.log", "/data/t-0/" + log.FileName(3, ".log.cut"),
			} {
				overwrite(d.t, d.disk, name, []byte("mine"))
			}
		}},
}
