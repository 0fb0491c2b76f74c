package operations

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

// Each setting or change makes both the check and the start fail, with the same reason.
func TestConfigCheckRefusesWhatTheStartRefuses(t *testing.T) {
	takeTurn(t)
	c := brokertest.StartCluster(t, 3)
	member := c.Node(1).Dir()
	single := brokertest.Start(t)
	other := brokertest.Start(t)
	other.Stop()
	free := brokertest.FreeAddr(t)
	alone := "--set http.listener= --set listeners=PLAINTEXT://127.0.0.1:0 --set log.dirs="
	voters := " --set process.roles=broker,controller --set controller.listener.names=C " +
		"--set listener.security.protocol.map=C:PLAINTEXT,PLAINTEXT:PLAINTEXT " +
		"--set listeners=PLAINTEXT://127.0.0.1:0,C://" + free +
		" --set controller.quorum.voters=1@" + free + ",4@" + brokertest.FreeAddr(t) +
		",5@" + brokertest.FreeAddr(t)
	orphan := t.TempDir()
	foreign := t.TempDir()
	twin := t.TempDir()
	identity := readFile(t, filepath.Join(single.Dir(), "meta.properties"))
	must(t, os.WriteFile(filepath.Join(twin, "meta.properties"), []byte(identity), 0o600))
	must(t, os.Mkdir(filepath.Join(orphan, "orders-0"), 0o700))
	must(t, os.Mkdir(filepath.Join(foreign, "photos"), 0o700))
	cases := [][2]string{
		{single.Dir() + " --set node.id=7", "node.id is 7"},
		{single.Dir() + voters, "belongs to a single node"},
		{single.Dir() + "," + other.Dir(), "cluster.id"},
		{single.Dir() + "," + twin, "same directory.id"},
		{twin + " --set metadata.log.dir=" + other.Dir(), "belongs to cluster"},
		{single.Dir() + " --set create.topics=..:1", "'..' is not allowed"},
		{t.TempDir() + " --set max.partitions=2 --set create.topics=x:5", "max.partitions"},
		{member, "belongs to a cluster"},
		{member + voters, "Change the voters"},
		{orphan, "holds partitions"},
		{foreign, "photos"},
		{filepath.Join(single.Dir(), "meta.properties", "below"), "not a directory"},
	}
	o := &operator{t: t}
	o.run("config check "+alone+single.Dir()+" --set create.topics=a:2:1", 0)
	o.run("config check "+alone+t.TempDir()+" --set create.topics=a:2:1", 0)
	store := filepath.Join(other.Dir(), "raft", "metadata.db")
	linked := t.TempDir() + "/linked.db"
	must(t, os.Rename(store, linked))
	must(t, os.Symlink(linked, store))
	before := readFile(t, linked)
	o.run("config check "+alone+other.Dir(), 0)
	if readFile(t, linked) != before {
		t.Error("the check has changed the metadata")
	}
	on(t, c.Node(1)).run("config check", 0)
	for _, row := range cases {
		o.run("config check "+alone+row[0], 1, row[1])
	}
	single.Stop()
	c.Stop()
	for _, row := range slices.Backward(cases) {
		if out := o.run("serve "+alone+row[0], 1); !strings.Contains(out, row[1]) {
			t.Errorf("%s: %s", row[0], out)
		}
	}
}
