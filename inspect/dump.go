package inspect

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"oncelog/controlmarkers"
	"oncelog/idempotence"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/protocol"
)

// A Decoder selects how Dump prints keys and values.
type Decoder int

const (
	// DecodeText shows keys and values as text.
	DecodeText Decoder = iota
	// DecodeOffsets is for `__consumer_offsets`.
	DecodeOffsets
	// DecodeTransactions is for `__transaction_state`.
	DecodeTransactions
	// DecodeShareGroups is for `__share_group_state`.
	DecodeShareGroups
	// DecodeMetadata is for Kafka's `__cluster_metadata`.
	DecodeMetadata
)

// DumpOptions correspond to the flags of kafka-dump-log.
type DumpOptions struct {
	Deep         bool    // print records as well as batches
	Contents     bool    // print keys and values
	SkipMetadata bool    // omit the metadata of records
	Decoder      Decoder // for keys and values
	VerifyOnly   bool    // verify indexes without printing them
	SanityOnly   bool    // only run the broker's sanity check on indexes
	BatchBytes   int64   // largest batch read for an index entry; 0 means 5 MiB, as in Kafka
	MaxBytes     int64   // bytes to read of each log; 0 means all
}

const (
	defaultBatchBytes = 5 << 20
	maxIndexBytes     = 1 << 31 // size limit for reading an index or snapshot
)

// ErrDump means that Dump stopped at unreadable data. Everything before that point has been
// printed.
var ErrDump = errors.New("unreadable data")

// Dump prints files in the format of kafka-dump-log: contents to stdout and inconsistencies to
// stderr. The extension determines the type of a file. An error wraps ErrDump or comes from the
// file system.
func Dump(fsys vfs.FS, files []string, o DumpOptions, stdout, stderr io.Writer) error {
	if o.BatchBytes <= 0 {
		o.BatchBytes = defaultBatchBytes
	}
	d := dumper{fsys: fsys, o: o, out: bufio.NewWriterSize(stdout, 64<<10), err: stderr}
	var err error
	for _, name := range files {
		err = d.file(javaPath(name))
		if err != nil {
			err = fmt.Errorf("%s: %w", name, err)
			break
		}
	}
	if flushErr := d.out.Flush(); flushErr != nil {
		return flushErr
	}
	if err == nil {
		d.problems.print(stderr)
	}
	return err
}

type dumper struct {
	fsys     vfs.FS
	o        DumpOptions
	out      *bufio.Writer
	err      io.Writer
	problems inconsistencies
}

func (d *dumper) file(name string) error {
	fmt.Fprintf(d.out, "Dumping %s\n", name)
	if filepath.Base(name) == storeFile {
		return d.metadata(filepath.Dir(name))
	}
	switch filepath.Ext(name) {
	case log.ExtLog:
		base, err := baseOf(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(d.out, "Log starting offset: %d\n", base)
		return d.log(name)
	case ".checkpoint":
		if err := d.snapshotTitle(name); err != nil {
			return err
		}
		return d.log(name)
	case log.ExtIndex:
		return d.offsetIndex(name)
	case log.ExtTimeIndex:
		return d.timeIndex(name)
	case log.ExtTxnIndex:
		return d.txnIndex(name)
	case log.ExtSnapshot:
		return d.snapshot(name)
	}
	if err := d.out.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(d.err, "Ignoring unknown file %s\n", name)
	return nil
}

// snapshotTitle prints the heading of a KRaft snapshot, which is derived from its name.
func (d *dumper) snapshotTitle(name string) error {
	base := strings.TrimSuffix(filepath.Base(name), ".checkpoint")
	if base == "bootstrap" {
		fmt.Fprintln(d.out, "KRaft bootstrap snapshot")
		return nil
	}
	offset, epoch, err := parseCheckpointName(filepath.Base(name))
	if err != nil {
		return err
	}
	fmt.Fprintf(d.out, "Snapshot end offset: %d, epoch: %d\n", offset, epoch)
	return nil
}

// parseCheckpointName parses the name of a KRaft snapshot: <end offset>-<epoch>.checkpoint.
func parseCheckpointName(name string) (offset int64, epoch int32, err error) {
	first, second, ok := strings.Cut(strings.TrimSuffix(name, ".checkpoint"), "-")
	offset, err1 := strconv.ParseInt(first, 10, 64)
	wide, err2 := strconv.ParseInt(second, 10, 32)
	if !ok || err1 != nil || err2 != nil {
		return 0, 0, fmt.Errorf("%w: invalid snapshot file name", ErrDump)
	}
	return offset, int32(wide), nil
}

// baseOf parses the offset at the start of a file name.
func baseOf(name string) (int64, error) {
	digits, _, _ := strings.Cut(filepath.Base(name), ".")
	base, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: the name doesn't begin with an offset", ErrDump)
	}
	return base, nil
}

// withExt returns the path of the same segment's file with another extension.
func withExt(name, ext string) string {
	digits, _, _ := strings.Cut(filepath.Base(name), ".")
	return filepath.Join(filepath.Dir(name), digits+ext)
}

func (d *dumper) txnIndex(name string) error {
	data, err := vfs.ReadFile(d.fsys, name, maxIndexBytes)
	if err != nil {
		return err
	}
	for ; len(data) >= controlmarkers.EntrySize; data = data[controlmarkers.EntrySize:] {
		a, err := controlmarkers.ParseAborted(data)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDump, err)
		}
		fmt.Fprintf(d.out,
			"version: 0 producerId: %d firstOffset: %d lastOffset: %d lastStableOffset: %d\n",
			a.ProducerID, a.First, a.Last, a.LastStable)
	}
	return nil
}

func (d *dumper) snapshot(name string) error {
	data, err := vfs.ReadFile(d.fsys, name, maxIndexBytes)
	if err != nil {
		return err
	}
	entries, err := idempotence.ParseSnapshot(data)
	if err != nil {
		if err := d.out.Flush(); err != nil {
			return err
		}
		fmt.Fprintln(d.err, snapshotErrorText(data))
		return nil
	}
	for _, e := range entries {
		txn := "OptionalLong.empty"
		if e.TxnFirstOffset >= 0 {
			txn = fmt.Sprintf("OptionalLong[%d]", e.TxnFirstOffset)
		}
		fmt.Fprintf(d.out, "producerId: %d producerEpoch: %d coordinatorEpoch: %d "+
			"currentTxnFirstOffset: %s lastTimestamp: %d",
			e.ProducerID, e.Epoch, e.CoordinatorEpoch, txn, e.Timestamp)
		if e.LastOffset >= 0 {
			fmt.Fprintf(d.out, " firstSequence: %d lastSequence: %d lastOffset: %d "+
				"offsetDelta: %d timestamp: %d",
				protocol.AddSequence(e.LastSequence, -e.OffsetDelta), e.LastSequence, e.LastOffset,
				e.OffsetDelta, e.Timestamp)
		}
		fmt.Fprintln(d.out)
	}
	return nil
}

// snapshotErrorText returns Kafka's message for an unreadable snapshot.
func snapshotErrorText(data []byte) string {
	if len(data) < 10 {
		return "Snapshot failed schema validation: null"
	}
	if version := int16(binary.BigEndian.Uint16(data)); version != 1 {
		return fmt.Sprintf(
			"Snapshot failed schema validation: Snapshot contained an unknown file version %d",
			version)
	}
	stored := binary.BigEndian.Uint32(data[2:])
	computed := crc32.Checksum(data[6:], crc32.MakeTable(crc32.Castagnoli))
	if stored != computed {
		return fmt.Sprintf(
			"Snapshot is corrupt (CRC is no longer valid). Stored crc: %d. Computed crc: %d",
			stored, computed)
	}
	return "Snapshot failed schema validation: null"
}
