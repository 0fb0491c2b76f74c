package inspect

import (
	"archive/zip"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"oncelog/cluster"
	"oncelog/internal/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newAccessFixture imports a directory in which Kafka has added and removed each kind of entry.
func newAccessFixture(t *testing.T) *importFixture {
	m := newImportFixture(t)
	z, err := zip.OpenReader("../tests/upgrade/testdata/users/kafka-4.4.zip")
	must(t, err)
	defer z.Close()
	must(t, m.mem.CopyFS("/kafka", z))
	m.o.Sources = []string{"/kafka/data"}
	return m
}

const dumpedAccess = `user "alice" SCRAM-SHA-256 iterations: 4096
user "alice" SCRAM-SHA-512 iterations: 4096
user "bob" SCRAM-SHA-256 iterations: 4096
acl ALLOW "User:*" from "*" to READ PREFIXED TOPIC "ord"
acl DENY "User:bob" from "127.0.0.0/8" to ALL LITERAL TOPIC "orders"
token WKzTYNr2QB6kiLRMvgm58g owner: "User:alice" requester: "User:admin" renewers: ["User:bob"] ` +
	`expiry: 10798186174323 max: 10798186174323
quota client-id=<default>,user="alice" producer_byte_rate: 1048576
`

// checkAccess compares what Dump prints after the one topic.
func (m *importFixture) checkAccess(want string) {
	m.t.Helper()
	var out strings.Builder
	files := []string{filepath.Join(m.o.MetadataDir, storeFile)}
	must(m.t, Dump(vfs.OS, files, DumpOptions{}, &out, &out))
	if _, got, _ := strings.Cut(out.String(), "partitions: 1\n"); got != want {
		m.t.Errorf("dump:\n%s", &out)
	}
}

// The import crashes while it moves the partition, and is finished from the journal alone.
func TestImportTakesOverAccess(t *testing.T) {
	m := newAccessFixture(t)
	m.fsys = vfs.Inject(m.mem, func(vfs.Op) error {
		if moved, _ := exists(m.mem, "/data/orders-0"); moved {
			return errInjected
		}
		return nil
	})
	if _, err := m.run(); err == nil {
		t.Fatal("no crash")
	}
	m.fsys = m.mem
	m.o.Sources = nil
	m.mustRun()
	m.checkAccess(dumpedAccess)
	if out := strings.Join(m.output, "\n"); !strings.Contains(out, "ACLs are not enforced") {
		t.Error(out)
	}
}

// Neither a single partition nor a later import grants access, unless that is requested.
func TestImportOfAccessIsNotRepeated(t *testing.T) {
	m := newAccessFixture(t)
	m.o.Sources = []string{"/kafka/data/orders-0"}
	m.mustRun()
	m.checkAccess("")
	loadGolden(t, "epochs", m.mem, "/kafka/more")
	m.o.Sources = []string{"/kafka/data", "/kafka/more"}
	m.mustRun()
	m.checkAccess("")
	if out := strings.Join(m.output, "\n"); strings.Count(out, "--access imports them") != 2 {
		t.Error(out)
	}
	m.o.Sources = m.o.Sources[:1]
	m.o.Access = new(true)
	m.mustRun()
	m.checkAccess(dumpedAccess)
}

func TestImportKeepsExistingPasswords(t *testing.T) {
	m := newAccessFixture(t)
	alice, err := cluster.NewScramUser("alice", "newer")
	must(t, err)
	c, err := cluster.Open(cluster.Options{NodeID: 1, Dir: m.o.MetadataDir, Config: m.o.Config})
	must(t, err)
	must(t, c.Adopt(t.Context(), cluster.Adoption{
		ClusterID: "c", Access: cluster.Access{Users: []*cluster.ScramUser{alice}},
	}))
	must(t, c.Close())
	m.mustRun()
	m.checkAccess(dumpedAccess)
	im, err := cluster.ReadImage(m.o.MetadataDir)
	must(t, err)
	if !reflect.DeepEqual(im.ScramUser("alice"), alice) {
		t.Error("the password was replaced")
	}
}
