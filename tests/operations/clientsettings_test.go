package operations

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestAClientStartsWithoutTheNodeThatWroteItsSettings(t *testing.T) {
	takeTurn(t)
	f := startSecuredFleet(t)
	a := f.brokers(3)
	list := strings.Join(a, ",")
	for format, want := range map[string]string{
		"java": "bootstrap.servers=" + list + "\n", "kcat": "bootstrap.servers=" + list + "\n",
		"franz-go": fmt.Sprintf("kgo.SeedBrokers(%q, %q, %q),", a[0], a[1], a[2]),
	} {
		if out := f.run("user add "+format+" --format "+format, 0); !strings.Contains(out, want) {
			t.Errorf("want %s in\n%s", want, out)
		}
	}
	f.machines[1].run("user passwd java --format librdkafka", 0, a[1]+","+a[0]+","+a[2])
	dir := t.TempDir()
	f.run("user add alice --out "+dir, 0)
	f.run("topic create orders -r 3", 0)
	f.run("allow alice read orders", 0)
	f.machines[0].broker.stop()
	for _, file := range []string{"alice.properties", "alice.conf"} {
		alice := &operator{t: t, args: []string{"--command-config", filepath.Join(dir, file)}}
		alice.await("topic list", 0, "orders")
	}
}
