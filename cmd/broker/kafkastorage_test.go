package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	firstDisk  = "MvDxzVmcRsaTz33bUuRU6A"
	secondDisk = "07R5amHmR32VDA6jHkGbTA"

	asBroker = "process.roles=broker listeners=PLAINTEXT://:9092"
	static   = "controller.quorum.bootstrap.servers= controller.quorum.voters=1@a:9093,2@b:9093"
)

var formatTests = []struct {
	flags, settings string
	state           string // initial.controllers in quorum.properties, if the flags are accepted
	stderr          string
	fails           bool
}{
	{},
	{flags: "--standalone", state: "standalone"},
	{flags: "--no-initial-controllers", state: "none"},
	{flags: "-N", settings: asBroker, state: "none"},
	{flags: "-N", settings: static},
	{flags: "-s", settings: static, stderr: "is ignored"},
	{flags: "-I 1@a:9093:" + firstDisk + ",2@b:9093:" + secondDisk, state: firstDisk},
	{flags: "-s -N", fails: true, stderr: "use only one of"},
	{flags: "-s -I 1@a:9093:" + firstDisk, fails: true, stderr: "use only one of"},
	{flags: "-s", settings: asBroker, fails: true, stderr: "only a controller"},
	{flags: "-N", settings: "controller.quorum.bootstrap.servers=", fails: true, stderr: "needs"},
	{flags: "-I 1@a:9093", fails: true, stderr: "is not id@host:port:directory"},
	{flags: "-I 2@b:9093:" + firstDisk, fails: true, stderr: "lacks this node, 1"},
	{flags: "-I ,", fails: true, stderr: "--initial-controllers"},
	{flags: "--initial-controllers=", fails: true, stderr: "the list is empty"},
	{flags: "-I none", fails: true, stderr: "is not id@host:port:directory"},
	{flags: "-I 1@a:9093:x", fails: true, stderr: "directory id of controller 1"},
	{flags: "-I 1@a:9093:AAAAAAAAAAAAAAAAAAAAAA", fails: true, stderr: "each needs its own"},
	{
		flags: "-I 1@a:9093:" + firstDisk + ",2@b:9093:" + firstDisk,
		fails: true, stderr: "directory id of controller 2",
	},
}

// Bad flags get one line, and leave the directory empty.
func TestFormatFlags(t *testing.T) {
	for _, test := range formatTests {
		dir := t.TempDir()
		file := filepath.Join(t.TempDir(), "server.properties")
		lines := strings.Fields(`node.id=1 process.roles=broker,controller
			listeners=PLAINTEXT://:9092,CONTROLLER://:9093 controller.listener.names=CONTROLLER
			controller.quorum.bootstrap.servers=a:9093,b:9093 ` + test.settings + " log.dirs=" + dir)
		if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		code, _, stderr := execute(t, nil, strings.Fields(
			"kafka-storage format -t 7Hq2vXkTQ1eYb0sLr3mWdg -c "+file+" "+test.flags)...)
		written, _ := os.ReadDir(dir)
		if (code != 0) != test.fails || !strings.Contains(stderr, test.stderr) ||
			strings.Count(stderr, "\n") > 1 || (len(written) == 0) != test.fails {
			t.Errorf("%s %s: code %d, files %v: %s",
				test.flags, test.settings, code, written, stderr)
		}
		state, _ := os.ReadFile(filepath.Join(dir, "quorum.properties"))
		meta, _ := os.ReadFile(filepath.Join(dir, "meta.properties"))
		if !strings.Contains(string(state), test.state) || (state == nil) != (test.state == "") ||
			strings.Contains(string(meta), firstDisk) != (test.state == firstDisk) {
			t.Errorf("%s %s has stored\n%s%s", test.flags, test.settings, state, meta)
		}
	}
}

func TestNewNodeWarnsThatItIgnoresItsBootstrapServer(t *testing.T) {
	for address, want := range map[string]bool{
		"a:9093": true, "b:9093": false, "localhost:9093": false,
	} {
		_, _, stderr := execute(t, nil, "config", "check", "--set", "log.dirs="+t.TempDir(),
			"--set", "listeners=PLAINTEXT://b:9092,CONTROLLER://:9093",
			"--set", "controller.listener.names=CONTROLLER",
			"--set", "controller.quorum.bootstrap.servers="+address)
		if strings.Contains(stderr, "to join "+address+", format") != want {
			t.Errorf("%s: %s", address, stderr)
		}
	}
}
