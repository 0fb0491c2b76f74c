package cluster

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"testing"

	"oncelog/protocol"
)

// kafkaRecords returns the records of the metadata log that Apache Kafka 4.4 wrote to data/.
func kafkaRecords(t *testing.T, fsys fs.FS) (values [][]byte) {
	data, err := fs.ReadFile(fsys, "data/__cluster_metadata-0/00000000000000000000.log")
	noError(t, err)
	for len(data) > 0 {
		var batch protocol.Batch
		batch, data, err = protocol.SplitBatch(data)
		noError(t, err)
		records := batch.Records(math.MaxInt32)
		for !batch.Header().Control() && records.Next() {
			values = append(values, bytes.Clone(records.Record().Value))
		}
		noError(t, records.Err())
		records.Close()
	}
	return values
}

// Apache Kafka's own records decode, and encode to the same bytes.
func TestKafkaRecordsRoundTrip(t *testing.T) {
	users, err := zip.OpenReader("../tests/upgrade/testdata/users/kafka-4.4.zip")
	noError(t, err)
	defer users.Close()
	seen := map[recordKey]bool{}
	for _, fsys := range []fs.FS{os.DirFS("../tests/golden/testdata/metadata"), users} {
		values := slices.DeleteFunc(kafkaRecords(t, fsys), func(value []byte) bool {
			// No-ops, transactions and controller registrations are not used.
			return slices.Contains([]recordKey{20, 23, 24, 27}, recordKey(value[1]))
		})
		entry := binary.AppendUvarint([]byte{entryVersion, 1}, uint64(len(values)))
		for _, value := range values {
			entry = append(binary.AppendUvarint(entry, uint64(len(value))), value...)
			seen[recordKey(value[1])] = true
		}
		_, records, err := decodeEntry(entry)
		noError(t, err)
		if again := encodeEntry(1, records); !bytes.Equal(again, entry) {
			t.Errorf("Kafka wrote\n%x\nwhich is encoded as\n%x", entry, again)
		}
	}
	want := []recordKey{0, 2, 3, 4, 5, 9, 10, 11, 12, 14, 15, 17, 18, 19, 22, 26, 28}
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
		t.Errorf("the logs have the types %v", got)
	}
}
