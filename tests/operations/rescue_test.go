//go:build unix

package operations

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestRescuedCopyIsAsPrivateAsItsSource(t *testing.T) {
	takeTurn(t)
	f := newFleet(t)
	source := f.machines[0]
	f.run("secure", 0)
	source.start()
	f.run("topic create orders --partitions 1", 0)
	f.write("paid")
	source.broker.stop()
	must(t, os.Chmod(source.data, 0o750))
	owner := os.Geteuid()
	if owner == 0 {
		owner = 4711
		must(t, os.Chown(source.data, owner, owner))
	}
	for _, dir := range []string{source.data, filepath.Join(source.data, "orders-0")} {
		m := newMachine(t)
		m.run("import --copy --dry-run "+dir, 0)
		m.run("import --copy "+dir+" "+dir+"/absent", 1)
		if _, err := os.Stat(m.data); err == nil {
			t.Error("a dry run or a refusal has left a directory")
		}
		m.run("import --copy "+dir, 0, `the copy has no security. Run "oncelog secure"`)
		must(t, filepath.Walk(m.data, func(name string, info fs.FileInfo, err error) error {
			must(t, err)
			if uid := info.Sys().(*syscall.Stat_t).Uid; int(uid) != owner {
				t.Errorf("%s belongs to the user %d", name, uid)
			}
			if name == m.data && info.Mode().Perm() != 0o750 {
				t.Errorf("the copy has the mode %v", info.Mode())
			}
			return nil
		}))
	}
	m := newMachine(t)
	must(t, os.Mkdir(m.data, 0o700))
	must(t, os.Chmod(m.data, 0o755))
	m.run("import --copy "+source.data, 0, "every user can enter .* chmod o=")
}
