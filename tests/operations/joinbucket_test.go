package operations

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A machine's own settings stand for what differs between machines: a mount, or a file's content.
func TestJoinChecksTheBucket(t *testing.T) {
	takeTurn(t)
	const (
		setURL  = " --set remote.log.storage.url="
		setKeys = " --set remote.log.storage.key.file="
		anyway  = " --no-bucket-check"
	)
	dir := t.TempDir()
	bucket := filepath.Join(dir, "bucket")
	keys := filepath.Join(dir, "keys")
	key := strings.Repeat("ab", 32)
	must(t, os.Mkdir(bucket, 0o700))
	must(t, os.WriteFile(keys, []byte(key), 0o600))
	must(t, os.WriteFile(keys+".other", []byte(strings.Repeat("cd", 32)), 0o600))
	f := newFleet(t, "remote.log.storage.url=file:"+bucket, "remote.log.storage.key.file="+keys)
	f.machines[0].start()
	f.await("backup now", 0)
	token := f.invite("--open --uses 3")

	m := newMachine(t)
	refused := func(args, reason string) {
		t.Helper()
		m.run("join "+token+" --no-start"+args, 1, "^oncelog: join: .*"+reason+".*\n$")
		if _, err := os.Stat(m.data); err == nil {
			t.Fatalf("join has created %s", m.data)
		}
	}
	unmounted := setURL + "file:" + t.TempDir()
	refused(unmounted, "lacks the cluster's directory .*"+anyway)
	refused(setURL+"file:"+bucket+".absent", "create or mount it.*"+anyway)
	refused(setURL, "turn it off")
	refused(setKeys, "encrypted with the key")
	refused(setKeys+keys+".other", "encrypted with the key .*copy that file")
	refused(setKeys+keys+".absent", "lacks the keys .*copy that file")
	refused(setKeys+keys+".absent"+anyway, "lacks the keys")
	m.run("serve --set join.token="+token+unmounted, 1, "lacks the cluster's directory")
	f.run("invite --list", 0, ` 3 +valid`)

	m.start("join", token)
	f.await("backup now", 0)
	member := readFile(t, filepath.Join(m.data, "member.json"))
	if !strings.Contains(member, keys) || strings.Contains(member, key) {
		t.Errorf("the member must have the name of the key file, and no key: %s", member)
	}
	newMachine(t).run("join "+token+" --no-start --roles controller"+unmounted, 0, "as node 3")
	newMachine(t).run("join "+token+" --no-start"+unmounted+anyway, 0, "as node 4")
}
