package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/tests/brokertest"
)

// sampleRecords is the number of records that fill writes.
const sampleRecords = 10

// TestRecordSamples writes the samples of a release. Each includes content.txt, which describes
// what that release served.
func TestRecordSamples(t *testing.T) {
	if *record == "" {
		t.Skip("needs -record")
	}
	release := buildRelease(t, *record)
	t.Setenv("ONCELOG_BROKER", release)
	if brokertest.Binary(t) != release {
		t.Fatal("another test has chosen the broker; run TestRecordSamples alone")
	}
	for kind, write := range map[string]func(t *testing.T, dir string){
		"managed": recordManaged, "mirror": recordMirror, "bucket": recordBucket,
	} {
		t.Run(kind, func(t *testing.T) {
			dir := t.TempDir()
			write(t, dir)
			checkNoPaths(t, dir)
			noError(t, os.MkdirAll(filepath.Join("testdata", kind), 0o755))
			pack(t, dir, filepath.Join("testdata", kind, filepath.Base(*record)+".zip"))
		})
	}
}

// checkNoPaths fails the test if a file in dir names one of the test's temporary directories.
func checkNoPaths(t *testing.T, dir string) {
	noError(t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(name)
		if bytes.Contains(data, []byte(filepath.Dir(dir))) {
			return errors.New(name + " has a path of this machine")
		}
		return err
	}))
}

func save(t *testing.T, dir, file, text string) {
	noError(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644))
}

func indented(t *testing.T, v any) string {
	text, err := json.MarshalIndent(v, "", "\t")
	noError(t, err)
	return string(text) + "\n"
}

// fill writes what all samples have, except for the users. The topic orders also gets the given
// settings. Each of its batches has a segment of its own.
func (s *site) fill(configs map[string]*string) {
	t := s.t
	cl := s.client()
	admin := kadm.NewClient(cl)
	forever := map[string]*string{"retention.ms": new("-1")}
	_, err := admin.CreateTopic(t.Context(), 2, 1, forever, "payments")
	noError(t, err)
	configs["retention.ms"] = new("-1")
	configs["internal.segment.bytes"] = new("120")
	_, err = admin.CreateTopic(t.Context(), 1, 1, configs, "orders")
	noError(t, err)

	begin := func(id string) *kgo.Client {
		writer := s.client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
		noError(t, writer.BeginTransaction())
		produce(t, writer, "orders", 0, id)
		produce(t, writer, "payments", 0, id)
		return writer
	}
	produce(t, cl, "orders", 0, "first")
	noError(t, begin("committed").EndTransaction(t.Context(), kgo.TryCommit))
	noError(t, begin("aborted").EndTransaction(t.Context(), kgo.TryAbort))
	produce(t, cl, "orders", 0, "second")
	produce(t, cl, "orders", 0, "third")
	begin("open")
	produce(t, cl, "orders", 0, "behind-open")

	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: "orders", At: 2, LeaderEpoch: -1, Metadata: "note"})
	offsets.AddOffset("payments", 0, 1, -1)
	noError(t, admin.CommitAllOffsets(t.Context(), "readers", offsets))
	s.addRights()
}

// addRights lets alice read orders, and bob all other topics.
func (s *site) addRights() {
	t := s.t
	admin := kadm.NewClient(s.client())
	for _, acl := range []*kadm.ACLBuilder{
		kadm.NewACLs().Allow("User:alice").Topics("orders").Operations(kadm.OpRead),
		kadm.NewACLs().Allow("User:bob").Topics("*").Operations(kadm.OpRead),
		kadm.NewACLs().Deny("User:bob").Topics("orders").Operations(kadm.OpAll),
	} {
		acl.ResourcePatternType(kadm.ACLPatternLiteral)
		created, err := admin.CreateACLs(t.Context(), acl)
		noError(t, err)
		noError(t, created[0].Err)
	}
	altered, err := admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1 << 20}},
	}})
	noError(t, err)
	noError(t, altered[0].Err)
}

func (s *site) addUsers() {
	admin := kadm.NewClient(s.client())
	altered, err := admin.AlterUserSCRAMs(s.t.Context(), nil, []kadm.UpsertSCRAM{
		{User: "alice", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "alice-secret"},
		{User: "bob", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "bob-secret"},
	})
	noError(s.t, errors.Join(err, altered.Error()))
}
