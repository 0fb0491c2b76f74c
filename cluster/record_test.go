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

// sampleRecords returns records of every type, with every field set.
func sampleRecords() []record {
	rack := "r1"
	value := "1000"
	rate := 12.5
	id := [16]byte{0: 0xaa, 15: 0x01}
	return append([]record{
		clusterRecord{"4L6g3nShT-eMCtK--X86sw"},
		featureRecord{"metadata.version", 33},
		brokerRecord{Broker{
			ID: 1, Epoch: 7, Incarnation: [16]byte{1, 2, 3}, Rack: &rack, Fenced: true,
			InControlledShutdown: true, LogDirs: [][16]byte{{9}},
			Endpoints: []Endpoint{{"PLAINTEXT", "h", 65535, "PLAINTEXT"}, {"X", "", 0, "SSL"}},
		}, []Feature{{"metadata.version", 7, 33}}},
		topicRecord{"orders", id, []Partition{
			{
				Leader: 1, LeaderEpoch: 2, PartitionEpoch: 3, Replicas: []int32{1, 2, 3},
				ISR: []int32{1}, Directories: [][16]byte{{9}, {}, {}}, ELR: []int32{2},
				LastKnownELR: []int32{3}, Adding: []int32{3}, Removing: []int32{2},
				Recovering: true,
			},
			{Leader: -1},
		}},
		configRecord{kmsg.ConfigResourceTypeTopic, "orders", "retention.ms", &value},
		configRecord{kmsg.ConfigResourceTypeBroker, "", "retention.ms", nil},
		partitionsRecord{id, 2, []Partition{{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}}},
		partitionChangeRecord{
			topicID: id, index: 1, leader: 2, recovery: recovering, isr: []int32{2}, elr: []int32{},
			lastKnownELR: []int32{1}, replicas: []int32{2, 1}, removing: []int32{1},
			adding: []int32{2}, directories: [][16]byte{{8}, {9}},
		},
		partitionChangeRecord{topicID: id, leader: sameLeader, recovery: sameRecovery},
		clearELRRecord{"orders"},
		clearELRRecord{""},
		restartRecord{1},
		brokerChangeRecord{id: 1, epoch: 7, fenced: -1},
		brokerChangeRecord{id: 1, epoch: 7, shutdown: true},
		brokerChangeRecord{id: 1, epoch: 7, logDirs: [][16]byte{{9}, {8}}},
		removeBrokerRecord{1, 7},
		removeTopicRecord{id},
		producerIDsRecord{1, 7, 1000},
		quotaRecord{
			[]QuotaPart{{QuotaClientID, &value}, {QuotaUser, nil}}, "request_percentage", &rate,
		},
		quotaRecord{[]QuotaPart{{QuotaIP, nil}}, "connection_creation_rate", nil},
		credentialRecord{
			"anna", ScramSHA512, &ScramCredential{[]byte("salt"), []byte{1, 2}, []byte{3}, 4096},
		},
		credentialRecord{"anna", ScramSHA512, nil},
	}, accessRecords()...)
}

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
		addACL(acl),
		removeACLRecord{aclID(acl)},
		tokenRecord{DelegationToken{"id", "User:o", "User:q", []string{"User:r", "U:"}, 1, 2, 3}},
		removeTokenRecord{"id"},
	}
}

// The current version keeps its bytes, which decode to the same records.
func TestGoldenEntry(t *testing.T) {
	const file = "entry-v2.hex"
	entry := encodeEntry(5, sampleRecords())
	if *rewriteGolden {
		noError(t, os.WriteFile(filepath.Join("testdata", file), []byte(hex.Dump(entry)), 0o644))
	}
	golden := goldenBytes(t, file)
	if !bytes.Equal(entry, golden) {
		t.Errorf("encoding has changed:\n%s", hex.Dump(entry))
	}
	term, records, err := decodeEntry(golden)
	noError(t, err)
	if term != 5 || !reflect.DeepEqual(records, sampleRecords()) {
		t.Errorf("golden bytes decode to term %d, %#v", term, records)
	}
	mustReplay(t, emptyImage(), records...)
}

// goldenBytes reads a file of testdata in the format of hex.Dump.
func goldenBytes(t testing.TB, file string) []byte {
	t.Helper()
	var data []byte
	for line := range strings.Lines(string(fileContent(t, filepath.Join("testdata", file)))) {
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
	entry := encodeEntry(1, []record{brokerChangeRecord{fenced: 1}})
	for what, at := range map[string]int{
		"entry version": 0, "frame version": 4, "type": 5, "record version": 6, "tag": 20,
	} {
		data := bytes.Clone(entry)
		data[at] = 99
		_, _, err := decodeEntry(data)
		if !errors.Is(err, errCorrupt) || !strings.Contains(err.Error(), "newer broker") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

var goldenEntries = []string{"entry-v1.hex", "entry-v1-access.hex", "entry-v2.hex"}

// Every proper prefix of an entry is rejected, and so are trailing bytes.
func TestTruncatedEntryIsRejected(t *testing.T) {
	for _, file := range goldenEntries {
		entry := goldenBytes(t, file)
		for n := range entry {
			if _, _, err := decodeEntry(entry[:n]); !errors.Is(err, errCorrupt) {
				t.Fatalf("%s, %d of %d bytes: %v", file, n, len(entry), err)
			}
		}
		if _, _, err := decodeEntry(append(entry, 0)); !errors.Is(err, errCorrupt) {
			t.Errorf("%s, trailing byte: %v", file, err)
		}
	}
}

// FuzzEntry checks that decoding and replay never panic, and that entries and images round-trip.
func FuzzEntry(f *testing.F) {
	for _, file := range goldenEntries {
		f.Add(goldenBytes(f, file))
	}
	for _, r := range sampleRecords() {
		f.Add(encodeEntry(1, []record{r}))
	}
	f.Add(encodeEntry(1, []record{samplePolicy(), Overlap{User: "anna"}}))
	f.Add([]byte{entryVersion, 1, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, data []byte) {
		term, records, err := decodeEntry(data)
		if err != nil {
			return
		}
		current := data[0] == entryVersion
		if current {
			entry := encodeEntry(term, records)
			term2, records2, err := decodeEntry(entry)
			if err != nil || !bytes.Equal(encodeEntry(term2, records2), entry) {
				t.Fatalf("second encoding differs (%v)", err)
			}
		}
		im, err := emptyImage().replay(1, records)
		if err != nil {
			return
		}
		again, err := decodeSnapshot(encodeSnapshot(im))
		noError(t, err)
		// Version 1 could hold ports and protocols that no listener has.
		if current && describe(again) != describe(im) {
			t.Fatalf("snapshot of\n%sis\n%s", describe(im), describe(again))
		}
	})
}
