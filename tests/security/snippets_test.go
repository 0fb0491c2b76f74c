//go:build interop

package security

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

// addOddUser starts a secured broker, and returns the printed settings of a user whose
// password is the longest possible, has every allowed character, and was saved on Windows.
func (s *site) addOddUser(format string) string {
	password := []byte("$(x)")
	for i := range 252 {
		password = append(password, byte(' '+i%95))
	}
	s.check(os.WriteFile(filepath.Join(s.dir, "pw"),
		fmt.Appendf(nil, "\ufeff%s\r\n", password), 0o600))
	s.run("oncelog secure; oncelog allow a@b write orders", "")
	s.restart()
	return s.run("oncelog user add a@b --password-stdin <pw --format "+format, "")
}

const franzProgram = `package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	%s
	if err == nil {
		record := &kgo.Record{Topic: "orders", Value: []byte("hello")}
		err = client.ProduceSync(context.Background(), record).FirstErr()
	}
	if err != nil {
		log.Fatal(err)
	}
}
`

func TestPrintedGoCodeConnects(t *testing.T) {
	s := newSite(t)
	file := filepath.Join(s.dir, "main.go")
	s.check(os.WriteFile(file, fmt.Appendf(nil, franzProgram, s.addOddUser("franz-go")), 0o600))
	// In this module and with this test's flags, the dependencies are compiled already.
	build := exec.CommandContext(t.Context(), "go", "build",
		fmt.Sprint("-race=", brokertest.Race), "-o", s.dir, file)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const admin = " --topic orders --command-config data/secure/admin.properties"
	s.run("oncelog kafka-topics --create"+admin+"; ./main", "")
	s.run("oncelog kafka-console-consumer --partition 0 --offset 0 --max-messages 1"+admin, "hello")
}

func TestPrintedCommandsConnect(t *testing.T) {
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip(err)
	}
	s := newSite(t)
	s.run(s.addOddUser("kcat"), "1 brokers")
	_, commands, _ := strings.Cut(s.run("oncelog secure", ""), "complete files\n")
	commands, _, _ = strings.Cut(commands, "\n\n")
	s.run(commands, "1 brokers")
}

func TestCommandsWorkWhileACertificateIsPending(t *testing.T) {
	s := newSite(t)
	s.run("oncelog secure; oncelog secure --set log.dirs=other", "")
	s.restart()
	s.run("oncelog secure --cert other/secure/broker.key --ca other/secure/ca.key", "secure apply")
	s.run("oncelog user add al --out .", "")
	s.apply("Secured and running")
	s.run("oncelog kafka-topics --list --command-config data/secure/admin.conf", "")
}
