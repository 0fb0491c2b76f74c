package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/logdir"
)

// maxPerFile bounds the findings per file and severity.
const maxPerFile = 20

// segmentExts are the extensions of the files of a segment.
var segmentExts = []string{log.ExtLog, log.ExtIndex, log.ExtTimeIndex, log.ExtTxnIndex}

// A partitionCheck holds the state of the check of one partition. It is owned by one goroutine.
type partitionCheck struct {
	*checker
	fsys     vfs.FS           // for the files in dir
	offsets  map[string]int64 // of the partition, by checkpoint file
	repeated bool             // second pass; do not count progress again
	part     partitionDir
	dir      string
	findings []Finding
	reported map[Finding]int // number of findings by severity and path
	counts   struct{ segments, batches, records int64 }

	files     map[int64]map[string]int64 // base offset -> extension -> size
	leftovers leftovers
	snapshots []int64
	compared  map[int64]bool // mid-segment snapshots that have been compared
	epochs    []logdir.EpochStart

	start, end    int64 // the offset range read so far
	compacted     bool  // offsets may be missing
	gaps          []Finding
	producers     producerState
	damaged       bool // part of the log is unreadable, so derived state is unreliable
	epochReported bool
	lastEpoch     int32
	// maxProducerID is the highest producer ID seen, or -1.
	maxProducerID int64
}

func newPartitionCheck(c *checker, part partitionDir) *partitionCheck {
	p := &partitionCheck{
		checker: c, fsys: c.fsys, part: part, dir: filepath.Join(c.dir, part.name),
		reported: map[Finding]int{},
	}
	p.files = map[int64]map[string]int64{}
	p.compared = map[int64]bool{}
	p.producers.table = idempotence.New()
	p.lastEpoch = -1
	p.maxProducerID = -1
	p.leftovers = leftovers{swaps: map[string]int64{}, renamed: map[string]string{}}
	p.offsets = map[string]int64{}
	for _, file := range checkpointFiles {
		p.offsets[file] = c.checkpoints[file][part.name]
	}
	_, cleaned := c.checkpoints[logdir.CleanerFile][part.name]
	p.compacted = cleaned || cluster.IsInternal(part.topic) || logdir.IsTruncatedName(part.name) ||
		strings.Contains(c.topicConfig(part.topic, "cleanup.policy"), "compact")
	return p
}

// topicConfig returns a dynamic topic config, or "" if it is unset or unknown.
func (c *checker) topicConfig(topic, key string) string {
	if c.image == nil {
		return ""
	}
	return c.image.Config(kmsg.ConfigResourceTypeTopic, topic)[key]
}

// reportf adds a finding about a file of the partition, or about its directory if file is "".
func (p *partitionCheck) reportf(s Severity, file, format string, args ...any) {
	path := p.part.name
	if file != "" {
		path += "/" + file
	}
	kind := Finding{Severity: s, Path: path} // notes must not crowd out errors
	p.reported[kind]++
	switch n := p.reported[kind]; {
	case n < maxPerFile:
		p.findings = append(p.findings, Finding{s, path, fmt.Sprintf(format, args...)})
	case n == maxPerFile:
		p.findings = append(p.findings, Finding{s, path, "further findings omitted"})
	}
}

// advance reports n more bytes as read.
func (p *partitionCheck) advance(n int64) {
	if !p.repeated {
		p.checker.advance(n)
	}
}

func (p *partitionCheck) run() {
	entries, err := p.fsys.ReadDir(p.dir)
	if err != nil {
		p.reportf(Error, "", "%v", err)
		return
	}
	p.classify(entries)
	p.finishSwaps()
	p.readEpochs(p.checkTopicID())
	bases := p.bases()
	for i, base := range bases {
		next := int64(-1)
		if i+1 < len(bases) {
			next = bases[i+1]
		}
		p.checkSegment(base, next)
	}
	if !p.compacted {
		p.findings = append(p.findings, p.gaps...)
	}
	p.checkSnapshots(bases)
	p.checkOffsets(bases)
}

// classify records each directory entry by its role and reports unexpected ones.
func (p *partitionCheck) classify(entries []fs.DirEntry) {
	for _, e := range entries {
		name := e.Name()
		offset, ext, ok := log.ParseFileName(name)
		st, err := e.Info()
		switch {
		case err != nil:
			p.reportf(Error, name, "%v", err)
		case name == logdir.MetadataFile, name == logdir.LeaderEpochsFile,
			name == logdir.HorizonFile, name == logdir.TrimmedFile, name == logdir.SegmentGapsFile:
		case name == logdir.DamageFile:
			p.reportf(Error, name, "%s", strings.TrimSpace(string(p.readFile(name))))
		case strings.HasPrefix(name, logdir.ReplacementFile):
			p.reportf(Note, name, "a mirror's new copy of this log, not checked")
		case e.IsDir(), !ok && !strings.HasSuffix(name, ".tmp"):
			p.reportf(Note, name, "unknown file, ignored")
		case !ok, strings.HasSuffix(ext, ".tmp"):
			p.reportf(Note, name, "left by an interrupted write")
		case ext == log.ExtSnapshot:
			p.snapshots = append(p.snapshots, offset)
			p.addFile(offset, ext, st.Size())
		case slices.Contains(segmentExts, ext), ext == logdir.ExtWindow:
			p.addFile(offset, ext, st.Size())
		case strings.HasSuffix(ext, log.SuffixDeleted):
			p.leftovers.deleted = append(p.leftovers.deleted, offset)
			p.reportf(Note, name, "awaits deletion")
		case strings.HasSuffix(ext, log.SuffixCleaned), strings.HasSuffix(ext, log.SuffixSwap):
			if final, ok := strings.CutSuffix(name, log.SuffixSwap); ok {
				p.leftovers.swaps[final] = st.Size()
			} else {
				p.leftovers.cleaned = append(p.leftovers.cleaned, offset)
			}
			p.reportf(p.unlessInterrupted(Warning, true), name,
				"output of a running or interrupted compaction")
		case strings.Contains(ext, log.SuffixCut):
			p.reportSalvaged(name, offset, st.Size())
		default:
			p.reportf(Note, name, "unknown file, ignored")
		}
	}
	slices.Sort(p.snapshots)
}

// reportSalvaged reports the contents of a .cut file.
func (p *partitionCheck) reportSalvaged(name string, offset, size int64) {
	f, err := p.open(name)
	if err == nil {
		defer f.Close()
		var batches, records int64
		batches, records, err = log.SearchBatches(f, 0, size, offset, offset)
		if err == nil {
			p.reportf(Note, name,
				"kept by a recovery: %d records in %d whole batches after the damage",
				records, batches)
			return
		}
	}
	p.reportf(Error, name, "%v", err)
}

func (p *partitionCheck) addFile(offset int64, ext string, size int64) {
	if p.files[offset] == nil {
		p.files[offset] = map[string]int64{}
	}
	p.files[offset][ext] = size
}

// bases returns the base offsets of the segments in order, and reports indexes without a .log.
func (p *partitionCheck) bases() (bases []int64) {
	for _, base := range slices.Sorted(maps.Keys(p.files)) {
		if _, ok := p.files[base][log.ExtLog]; ok {
			bases = append(bases, base)
			continue
		}
		for _, ext := range []string{log.ExtIndex, log.ExtTimeIndex, log.ExtTxnIndex} {
			if _, ok := p.files[base][ext]; !ok {
				continue
			}
			severity := Warning
			if p.clean && !p.compacted {
				severity = Error // no crash explains it
			}
			removing := len(p.leftovers.swaps) > 0 || slices.Contains(p.leftovers.deleted, base)
			p.reportf(p.unlessInterrupted(severity, removing), log.FileName(base, ext),
				"its .log is missing")
		}
	}
	return bases
}

// checkTopicID compares the directory's topic ID with the metadata. It returns the matching
// partition, or nil.
func (p *partitionCheck) checkTopicID() *cluster.Partition {
	id, err := logdir.ReadTopicID(p.fsys, p.dir)
	var t *cluster.Topic
	if p.image != nil {
		t = p.image.Topic(p.part.topic)
	}
	known := t != nil && int(p.part.index) < len(t.Partitions)
	empty := true
	for _, f := range p.files {
		empty = empty && f[log.ExtLog] == 0
	}
	halfDone := p.unlessInterrupted(Warning, true) // a creation, deletion or move
	switch {
	case errors.Is(err, fs.ErrNotExist) && empty:
		p.reportf(halfDone, logdir.MetadataFile,
			"missing, and there are no records: the next start removes the directory")
	case errors.Is(err, fs.ErrNotExist) && known:
		p.reportf(Warning, logdir.MetadataFile,
			"missing: the next start restores it from the metadata")
	case errors.Is(err, fs.ErrNotExist):
		p.reportf(Error, logdir.MetadataFile, "missing: the topic ID of the records is unknown")
	case err != nil:
		p.reportf(Error, logdir.MetadataFile, "%v", err)
	case p.image == nil:
	case t == nil:
		p.reportf(halfDone, "", "the metadata has no such topic: the next start marks it as stray")
	case t.ID != id:
		p.reportf(halfDone, "", "its topic id is %s, the metadata has another topic of that "+
			"name: the next start marks it as stray", id)
	case !known:
		p.reportf(Warning, "",
			"the topic has %d partitions in the metadata: the next start marks it as stray",
			len(t.Partitions))
	case p.assignedElsewhere(&t.Partitions[p.part.index]):
		p.reportf(halfDone, "", "the metadata has it in another log directory: the next start "+
			"marks this copy as stray if both exist")
	}
	if !known || err == nil && t.ID != id {
		return nil
	}
	return &t.Partitions[p.part.index]
}

func (p *partitionCheck) readEpochs(known *cluster.Partition) {
	epochs, err := logdir.ReadLeaderEpochs(p.fsys, p.dir)
	if err != nil {
		p.reportf(Warning, logdir.LeaderEpochsFile, "%v: it is rebuilt from the log", err)
	}
	p.epochs = epochs
	if n := len(epochs); n > 0 && known != nil && epochs[n-1].Epoch > known.LeaderEpoch {
		p.reportf(Error, logdir.LeaderEpochsFile, "the newest epoch is %d, the metadata is at %d",
			epochs[n-1].Epoch, known.LeaderEpoch)
	}
}

// epochAt returns the leader epoch of an offset according to the checkpoint, or -1.
func (p *partitionCheck) epochAt(offset int64) int32 {
	epoch := int32(-1)
	for _, e := range p.epochs {
		if e.Start > offset {
			break
		}
		epoch = e.Epoch
	}
	return epoch
}

// open opens a file of the partition.
func (p *partitionCheck) open(name string) (vfs.File, error) {
	return p.fsys.OpenFile(filepath.Join(p.dir, p.leftovers.actual(name)), os.O_RDONLY, 0)
}

// readFile reads a small file of the partition. It returns nil if the file is missing.
func (p *partitionCheck) readFile(name string) []byte {
	data, err := vfs.ReadFile(p.fsys, filepath.Join(p.dir, p.leftovers.actual(name)), maxIndexBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.reportf(Error, name, "%v", err)
	}
	return data
}

// checkOffsets compares the checkpointed offsets with the log end.
func (p *partitionCheck) checkOffsets(bases []int64) {
	if p.damaged {
		return
	}
	point := p.offsets[logdir.RecoveryPointFile]
	switch {
	case point > p.end && p.clean:
		p.reportf(Error, "", "the log ends at %d, its end was %d when it was closed", p.end, point)
	case point > p.end:
		p.reportf(Warning, "", "the log ends at %d, it was durable up to %d", p.end, point)
	}
	if p.o.Live {
		return // the other files may be newer than the segments that were read
	}
	if mark := p.offsets[logdir.HighWatermarkFile]; mark > p.end {
		p.reportf(Warning, "", "the high watermark is %d, the log ends at %d", mark, p.end)
	}
	if start := p.offsets[logdir.LogStartFile]; start > p.end {
		p.reportf(Warning, "", "the log start is %d, the log ends at %d: the next start resets "+
			"the log to that offset", start, p.end)
	}
	if cleaned := p.offsets[logdir.CleanerFile]; cleaned > p.end {
		p.reportf(Warning, "", "compacted up to %d, the log ends at %d", cleaned, p.end)
	}
	if n := len(p.epochs); n > 0 && p.epochs[n-1].Start > p.end {
		p.reportf(Warning, logdir.LeaderEpochsFile, "epoch %d begins at %d, the log ends at %d",
			p.epochs[n-1].Epoch, p.epochs[n-1].Start, p.end)
	}
	if len(bases) == 0 && point > 0 {
		p.reportf(Error, "", "no segment, the log was durable up to %d", point)
	}
}
