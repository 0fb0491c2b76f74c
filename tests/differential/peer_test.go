package differential

import (
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

var (
	kafkaFlag = flag.String("kafka", "",
		"`address` of an Apache Kafka with default settings, to test instead of Oncelog")
	lockedFlag = flag.Bool("locked", false,
		"the Apache Kafka has securedSettings, so run only the scripts that need them")
	peersFlag = flag.String("peers", "",
		"`directory` with kafka-up and kafka-down, for scripts that need their own broker")
	portFlag    = flag.String("peer-port", "22090", "`port` for kafka-up")
	recordFlag  = flag.Bool("record", false, "record Apache Kafka's responses in the scripts")
	rewriteFlag = flag.Bool("rewrite", false, "record Oncelog's responses in the differs blocks")
)

// peer is the broker that a script runs against.
type peer interface {
	Addr() string
	Kill()
	Stop()
	Restart()
}

// sharedBroker returns the broker for scripts that do not need their own.
func sharedBroker(t *testing.T) peer {
	if *kafkaFlag != "" {
		return kafka{t: t, addr: *kafkaFlag}
	}
	return brokertest.Start(t)
}

// controllerAddr returns the address of a secured broker's controller listener.
func controllerAddr(p peer) string {
	if b, ok := p.(*brokertest.Broker); ok {
		return regexp.MustCompile(`msg=ready .*CONTROLLER://([\d.:]+)`).FindStringSubmatch(
			b.Log())[1]
	}
	addr := netip.MustParseAddrPort(p.Addr())
	return netip.AddrPortFrom(addr.Addr(), addr.Port()+1).String()
}

// dedicatedBroker starts a broker with the given settings.
func dedicatedBroker(t *testing.T, settings []string) peer {
	if *kafkaFlag == "" {
		return brokertest.Start(t, settings...)
	}
	if *peersFlag == "" {
		t.Skip("needs -peers")
	}
	k := kafka{
		t: t, addr: "127.0.0.1:" + *portFlag, dir: filepath.Join(t.TempDir(), "kafka"),
		settings: settings,
	}
	k.up("--fresh")
	t.Cleanup(k.Kill)
	return k
}

// kafka is an Apache Kafka broker. If dir is empty, it is external and must not be stopped.
type kafka struct {
	t        *testing.T
	addr     string
	dir      string
	settings []string
}

func (k kafka) Addr() string { return k.addr }

func (k kafka) Kill() { k.run("kafka-down", k.dir, "--kill") }

func (k kafka) Stop() { k.run("kafka-down", k.dir) }

func (k kafka) Restart() { k.up() }

func (k kafka) up(more ...string) {
	args := append([]string{k.dir, "--port", strings.TrimPrefix(k.addr, "127.0.0.1:")}, more...)
	for _, s := range k.settings {
		args = append(args, "--set", s)
	}
	k.run("kafka-up", args...)
}

func (k kafka) run(name string, args ...string) {
	if k.dir == "" {
		k.t.Fatal("a script that stops its broker must have one of its own")
	}
	cmd := exec.Command(filepath.Join(*peersFlag, name), args...)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		k.t.Fatal(fmt.Errorf("%s: %w", name, err))
	}
}
