package operations

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/scram"

	"oncelog/tests/brokertest"
)

// loseSecuredNode writes a backup of a secured node with the user alice, and ends the node. It
// returns the machine, an empty one, and a client of the empty one with alice's files.
func loseSecuredNode(
	t *testing.T, prepare func(*fleet), settings ...string,
) (lost, empty *machine, alice *operator) {
	bucket := t.TempDir()
	settings = append(settings, "remote.log.storage.url=file:"+bucket)
	f := newFleet(t, settings...)
	lost = f.machines[0]
	f.run("secure", 0)
	lost.start()
	f.run("topic create orders --partitions 1", 0)
	f.write("paid")
	files := t.TempDir()
	f.run("user add alice --out "+files, 0)
	f.run("allow alice read orders", 0)
	f.await("backup now", 0)
	prepare(f)
	crash(t, f.machines...)
	wantNoSecrets(t, bucket, lost.secrets())

	empty = newMachine(t, settings...)
	return lost, empty, &operator{t: t, args: []string{
		"-b", empty.addr, "--command-config", filepath.Join(files, "alice.properties"),
	}}
}

func TestClientsKeepTheirFilesWithTheRecoveryKey(t *testing.T) {
	takeTurn(t)
	key := filepath.Join(t.TempDir(), "recovery.key")
	_, m, alice := loseSecuredNode(t, func(f *fleet) {
		f.grow(2, "")
		f.await("doctor --json", brokertest.AnyCode, "The backups lack the authority's key")
		f.run("secure rotate recovery-key --out "+key, 0)
		out := f.run("doctor --json", brokertest.AnyCode)
		if strings.Contains(out, "The backups lack") {
			t.Error(out)
		}
	})
	wrong := filepath.Join(t.TempDir(), "wrong.key")
	must(t, os.WriteFile(wrong, []byte(strings.Repeat("ab", 32)), 0o600))
	m.run("restore --recovery-key "+wrong, 1, "does not open the cluster.s last authority")
	m.run("restore --recovery-key "+key, 0, "clients keep their files")
	m.start()
	alice.await("consume orders", 0, "^paid\n")

	f := &fleet{m.operator, []*machine{m}}
	f.grow(2, "")
	alice.args[1] = f.machines[1].addr
	alice.await("consume orders", 0, "^paid\n")
}

func TestClientsKeepTheirFilesWithAnEncryptedBucket(t *testing.T) {
	takeTurn(t)
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(strings.Repeat("ab", 32)), 0o600))
	_, m, alice := loseSecuredNode(t, func(*fleet) {}, "remote.log.storage.key.file="+keys)
	m.run("restore", 0, "clients keep their files")
	m.start()
	alice.await("consume orders", 0, "^paid\n")
}

func TestBucketAloneYieldsAnotherAuthority(t *testing.T) {
	takeTurn(t)
	key := filepath.Join(t.TempDir(), "recovery.key")
	lost, m, _ := loseSecuredNode(t, func(f *fleet) {
		f.run("secure rotate recovery-key --out "+key, 0)
	})
	m.run("restore", 0, "clients need new files.*--recovery-key")
	m.start()
	wantNoSecrets(t, m.data, lost.secrets())
	m.await("consume orders", 0, "^paid\n")
	connect(t, m.addr).run("topic list", 1)
}

// An earlier backup has an authority and passwords that were withdrawn since.
func TestRestoreRevivesNoWithdrawnCredentialSilently(t *testing.T) {
	takeTurn(t)
	key := filepath.Join(t.TempDir(), "recovery.key")
	var at, trust string
	var earlier *operator
	_, m, alice := loseSecuredNode(t, func(f *fleet) {
		f.run("user add bob", 0)
		f.await("backup now", 0)
		at = time.Now().UTC().Format(time.RFC3339Nano)
		earlier = f.machines[0].keepLogin("")
		for _, line := range []string{
			"user remove bob", "user passwd admin", "secure rotate authority --now", "topic list",
			"secure rotate recovery-key --out " + key,
		} {
			f.run(line, 0)
		}
		trust = f.machines[0].secureFile("ca.properties")
	})
	m.run("restore --at "+at+" --recovery-key "+key, 0, "clients keep their files",
		"A new one is in secure/admin.password", "removed since: bob")
	m.start()
	alice.run("consume orders", 1, "unknown authority")
	for _, client := range []*operator{alice, earlier} {
		must(t, os.WriteFile(client.args[3], []byte(readFile(t, client.args[3])+trust), 0o600))
		client.args[1] = m.addr
	}
	alice.await("consume orders", 0, "^paid\n")
	earlier.run("topic list", 1, "Authentication failed")
}

func TestLoginOfARestoredNodeEndsWithANewPassword(t *testing.T) {
	takeTurn(t)
	key := filepath.Join(t.TempDir(), "recovery.key")
	_, m, _ := loseSecuredNode(t, func(f *fleet) {
		f.run("secure rotate recovery-key --out "+key, 0)
	})
	m.run("restore --recovery-key "+key, 0)
	m.start()
	copied := m.keepLogin(m.addr)
	copied.run("topic list", 0)
	m.run("user passwd admin", 0)
	copied.run("topic list", 1, "Authentication failed")
	m.run("topic list", 0)
}

func TestBackupOfTheOpenTimeHasNoPasswordOfTheAdmin(t *testing.T) {
	takeTurn(t)
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(strings.Repeat("ab", 32)), 0o600))
	settings := []string{
		"remote.log.storage.url=file:" + t.TempDir(), "remote.log.storage.key.file=" + keys,
	}
	lost := newMachine(t, settings...)
	lost.run("secure --keep-open --listen "+brokertest.FreeAddr(t), 0)
	lost.start()
	connect(t, lost.addr).run("kafka-configs --alter --entity-type users --entity-name admin "+
		"--add-config SCRAM-SHA-512=[password=intruder]", 0)
	connect(t, lost.addr).await("backup now", 0)
	crash(t, lost)

	m := newMachine(t, settings...)
	m.run("restore", 0, "anyone could have set it")
	m.start()
	if m.admits(scram.Auth{User: "admin", Pass: "intruder"}.AsSha512Mechanism()) {
		t.Error("a password that was set without a login is the admin's")
	}
	m.run("topic list", 0)
}

func TestRestoreRemembersATheft(t *testing.T) {
	takeTurn(t)
	stolen := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(stolen, []byte(strings.Repeat("ab", 32)), 0o600))
	key := filepath.Join(t.TempDir(), "recovery.key")
	_, m, _ := loseSecuredNode(t, func(f *fleet) {
		newMachine(t).run("join "+f.invite("")+" --no-start", 0)
		f.run("secure revoke --node 2", 0)
		f.run("secure rotate recovery-key --out "+key, 0)
	}, "remote.log.storage.key.file="+stolen)
	m.run("restore --recovery-key "+key, 0, "was revoked may have that authority's key")
	m.start()
	m.run("secure status", 0, "was revoked may have the authority's key")
	m.run("secure rotate authority --now", 0)
	m.await("backup now", 0)
	crash(t, m)
	m.successor().run("restore --dry-run --cluster "+m.clusterID(), 0, "a new authority")
}

func TestRestoreBehindALaterHistoryKeepsNoPasswordOfTheAdmin(t *testing.T) {
	takeTurn(t)
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(strings.Repeat("ab", 32)), 0o600))
	lost, m, _ := loseSecuredNode(t, func(*fleet) {}, "remote.log.storage.key.file="+keys)
	m.run("restore --json", 0, `"keptAdminPassword": true`)
	m.start()
	m.run("user passwd admin", 0)
	m.await("backup now", 0)
	crash(t, m)
	m.successor().run("restore --dry-run --cluster "+lost.clusterID(), 0, "has a later history",
		"A new one is in secure/admin.password")
}

func TestRestoreNamesAUserThatALaterClusterHasRemoved(t *testing.T) {
	takeTurn(t)
	lost, m, _ := loseSecuredNode(t, func(*fleet) {}, "num.partitions=1")
	m.run("restore", 0)
	m.start()
	m.await("backup now", 0)
	again := "restore --dry-run --cluster " + lost.clusterID()
	if out := m.successor().run(again, 0); strings.Contains(out, " since: ") {
		t.Errorf("no password or right has ended:\n%s", out)
	}
	m.run("deny bob read orders", 0)
	m.run("user remove alice", 0)
	m.await("backup now", 0)
	crash(t, m)
	m.successor().run(again, 0, "replaced or removed since: alice\\.",
		"revoked or denied since: User:alice, User:bob\\.")
}

func TestRestoreSaysIfALaterHistoryHidesWhichLoginsHaveEnded(t *testing.T) {
	takeTurn(t)
	lost, m, _ := loseSecuredNode(t, func(*fleet) {}, "num.partitions=1")
	again := "restore --dry-run --json --cluster " + lost.clusterID()
	if out := m.successor().run(again, 0); strings.Contains(out, "loginsUnknown") {
		t.Errorf("the bucket has nothing else:\n%s", out)
	}
	m.run("restore", 0)
	m.start()
	m.run("user remove alice", 0)
	m.successor().await(again, 0, `"loginsUnknown": true|"revivedUsers"`)
}

// successor returns an empty machine with the settings of loseSecuredNode for an encrypted bucket.
func (m *machine) successor() *machine {
	lines := strings.Split(readFile(m.t, m.file), "\n")
	return newMachine(m.t, lines[len(lines)-2:]...)
}

func (m *machine) clusterID() string {
	properties := readFile(m.t, filepath.Join(m.data, "meta.properties"))
	return regexp.MustCompile(`cluster\.id=(.*)`).FindStringSubmatch(properties)[1]
}

// backUpSecured returns the URL of a bucket with a backup of a running, secured node.
func backUpSecured(t *testing.T) (f *fleet, url string) {
	takeTurn(t)
	url = "file:" + t.TempDir()
	f = newFleet(t)
	f.run("secure", 0)
	f.machines[0].start()
	f.run("topic create orders --partitions 1", 0)
	f.write("paid")
	f.run("backup setup --interval 0 "+url, 0)
	return f, url
}

func TestRestoreSaysThatTheNodesOwnSettingsReplaceThePolicy(t *testing.T) {
	_, url := backUpSecured(t)
	m := newMachine(t, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	m.run("restore "+url, 0, "NOT secured as its cluster was")
}

func TestRestoreOfAnEarlierBackupDoesNotEndTheEncryption(t *testing.T) {
	f, url := backUpSecured(t)
	at := " --at " + time.Now().UTC().Format("2006-01-02T15:04:05.000Z")
	keys := filepath.Join(t.TempDir(), "keys")
	must(t, os.WriteFile(keys, []byte(strings.Repeat("ab", 32)), 0o600))
	f.run("backup setup --interval 0 "+url+" --key-file "+keys, 0)
	m := newMachine(t)
	m.run("restore "+url+at, 1, "would write to it in clear")
	m.run("restore --dry-run --no-bucket "+url+at, 0)
	m.run("restore "+url+at+" --key-file "+keys, 0)
}

func TestRestoreRefusesWhatTheDiskBudgetWouldDelete(t *testing.T) {
	f, url := backUpSecured(t)
	var lines strings.Builder
	for lines.Len() < 18<<20 {
		lines.WriteString(strings.Repeat("x", 100_000) + "\n")
	}
	_, err := f.try("produce orders --compression none", lines.String(), 0)
	must(t, err)
	f.run("backup now", 0)
	m := newMachine(t, "log.disk.budget=16MiB")
	m.run("restore "+url, 1, "log.disk.budget=16MiB would delete")
	m.run("restore "+url+" --topic-set disk.budget.exempt=true", 0)
}

func TestRestoreOfAnOpenClusterNamesAnEndedPasswordOfTheAdmin(t *testing.T) {
	bucket := "remote.log.storage.url=file:" + t.TempDir()
	lost := newMachine(t, bucket)
	lost.run("secure --keep-open", 0)
	lost.start()
	lost.run("topic create orders", 0)
	lost.pipe("a-fresh-password\n", "user passwd admin --password-stdin", 0)
	lost.await("backup now", 0)
	crash(t, lost)
	m := newMachine(t, bucket)
	for password, isOther := range map[string]bool{"a-fresh-password": false, "leaked": true} {
		t.Setenv("POD_ADMIN_PASSWORD", password)
		out := m.run("restore --dry-run --json", 0)
		if strings.Contains(out, `"otherAdminPassword": true`) != isOther {
			t.Errorf("with %s: %s", password, out)
		}
	}
}
