package cluster

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/security"
)

var rewriteGolden = flag.Bool("rewrite-golden", false, "rewrite the current version's golden file")

// sampleRecords returns records of every kind, with every field set.
func sampleRecords() []record { return append(baseRecords(), accessRecords()...) }

// accessRecords returns records of the kinds 14 to 16.
func accessRecords() []record {
	acl := security.ACL{
		Resource:   security.Resource{Type: kmsg.ACLResourceTypeUser, Name: "User:a"},
		Pattern:    kmsg.ACLResourcePatternTypePrefixed,
		Principal:  "User:anna",
		Host:       "10.0.0.0/8",
		Operation:  kmsg.ACLOperationCreateTokens,
		Permission: kmsg.ACLPermissionTypeDeny,
	}
	return []record{
		aclRecord{acl, true},
		aclRecord{acl, false},
		tokenRecord{DelegationToken{"id", "User:o", "User:q", []string{"User:r", "U:"}, 1, 2, 3}},
		removeTokenRecord{"id"},
	}
}

// baseRecords returns records of the kinds 1 to 13.
func baseRecords() []record {
	rack, value, rate := "r1", "1000", 12.5
	id := [16]byte{0: 0xaa, 15: 0x01}
	return []record{
		clusterRecord{"4L6g3nShT-eMCtK--X86sw"},
		featureRecord{"metadata.version", 33},
		brokerRecord{Broker{
			ID: 1, Epoch: 7, Incarnation: [16]byte{1, 2, 3}, Rack: &rack, Fenced: true,
			LogDirs:   [][16]byte{{9}},
			Endpoints: []Endpoint{{"PLAINTEXT", "h", 9092, "PLAINTEXT"}, {"X", "", 0, "SSL"}},
		}},
		topicRecord{"orders", id, []Partition{
			{
				Leader: 1, LeaderEpoch: 2, PartitionEpoch: 3, Replicas: []int32{1, 2},
				ISR: []int32{1}, Directories: [][16]byte{{9}, {}},
			},
			{Leader: -1},
		}},
		partitionsRecord{id, 2, []Partition{{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}}},
		configRecord{kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", &value},
		configRecord{kmsg.ConfigResourceTypeBroker, "", "retention.ms", nil},
		removeTopicRecord{id},
		producerIDsRecord{1, 7, 1000},
		quotaRecord{
			[]QuotaPart{{QuotaClientID, &value}, {QuotaUser, nil}}, "request_percentage", &rate,
		},
		quotaRecord{[]QuotaPart{{QuotaIP, nil}}, "connection_creation_rate", nil},
		credentialRecord{
			"anna", ScramSHA512, &ScramCredential{[]byte("salt"), []byte{1, 2}, []byte{3}, 4096},
		},
		credentialRecord{"anna", ScramSHA256, nil},
		removeBrokerRecord{2},
		directoryRecord{id, 1, 2, [16]byte{9}},
		logDirsRecord{1, [][16]byte{{9}, {8}}},
	}
}

// Entries that an earlier release wrote must always decode to the same records.
func TestGoldenEntry(t *testing.T) {
	checkGoldenEntry(t, "entry-v1.hex", baseRecords())
	checkGoldenEntry(t, "entry-v1-access.hex", accessRecords())
}

func checkGoldenEntry(t *testing.T, file string, sample []record) {
	name := filepath.Join("testdata", file)
	want := encodeEntry(5, sample)
	if *rewriteGolden {
		if err := os.WriteFile(name, []byte(hex.Dump(want)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	dump, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if got := hex.Dump(want); got != string(dump) {
		t.Errorf("encoding has changed:\n%s", got)
	}
	data := undump(t, string(dump))
	term, records, err := decodeEntry(data)
	if err != nil {
		t.Fatal(err)
	}
	if term != 5 || !reflect.DeepEqual(records, sample) {
		t.Errorf("golden bytes decode to term %d, %#v", term, records)
	}
}

// undump reverses hex.Dump.
func undump(t *testing.T, dump string) []byte {
	t.Helper()
	var data []byte
	for line := range strings.Lines(dump) {
		if len(line) < 60 {
			continue
		}
		row, err := hex.DecodeString(strings.Join(strings.Fields(line[8:60]), ""))
		if err != nil {
			t.Fatal(err)
		}
		data = append(data, row...)
	}
	return data
}

// An entry from a newer release must not be partially decoded.
func TestNewerEntryIsRejected(t *testing.T) {
	entry := encodeEntry(1, []record{clusterRecord{"x"}})
	for what, at := range map[string]int{"entry version": 0, "kind": 3, "record version": 4} {
		data := bytes.Clone(entry)
		data[at] = 99
		if _, _, err := decodeEntry(data); !errors.Is(err, errCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// Every proper prefix of an entry is rejected, and so are trailing bytes.
func TestTruncatedEntryIsRejected(t *testing.T) {
	entry := encodeEntry(1, sampleRecords())
	for n := range entry {
		if _, _, err := decodeEntry(entry[:n]); !errors.Is(err, errCorrupt) {
			t.Fatalf("%d of %d bytes: %v", n, len(entry), err)
		}
	}
	if _, _, err := decodeEntry(append(entry, 0)); !errors.Is(err, errCorrupt) {
		t.Errorf("trailing byte: %v", err)
	}
}

// FuzzEntry checks that decoding never panics and that decoded entries round-trip.
func FuzzEntry(f *testing.F) {
	f.Add(encodeEntry(5, sampleRecords()))
	for _, r := range sampleRecords() {
		f.Add(encodeEntry(1, []record{r}))
	}
	f.Add([]byte{entryVersion, 1, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, data []byte) {
		term, records, err := decodeEntry(data)
		if err != nil {
			return
		}
		term2, records2, err := decodeEntry(encodeEntry(term, records))
		if err != nil || term2 != term || len(records2) != len(records) {
			t.Fatalf("term %d, %d records; again %d, %d: %v",
				term, len(records), term2, len(records2), err)
		}
		if !bytes.Equal(encodeEntry(term, records), encodeEntry(term2, records2)) {
			t.Fatal("second encoding differs")
		}
		im, err := emptyImage().replay(1, records) // must not panic
		if err == nil {
			again, err := decodeSnapshot(encodeSnapshot(im))
			if err != nil || describe(again) != describe(im) {
				t.Fatalf("snapshot of\n%sis (%v)\n%s", describe(im), err, describe(again))
			}
		}
	})
}
