package operations

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A clustered node is ready only once the others run, and they may be installed next.
func TestInstallationDoesNotWaitForVoters(t *testing.T) {
	dir := t.TempDir()
	for name, body := range map[string]string{
		"getent": "", "install": "", "systemctl": "", "deb-systemd-helper": "",
		"deb-systemd-invoke": "exec tail -f /dev/null",
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+body+"\n"), 0o700))
	}
	if _, err := exec.LookPath("timeout"); err != nil {
		t.Skip(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-s", "configure")
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(strings.NewReplacer(
		"/run/systemd/system", dir, "/var/lib/oncelog", dir, "timeout 10 ", "timeout 0.1 ",
	).Replace(readFile(t, "../../packaging/deb/postinst")))
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "still starting") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestUnitNeverGivesUp(t *testing.T) {
	unit := readFile(t, "../../packaging/oncelog.service")
	for _, line := range []string{"StartLimitIntervalSec=0", "RestartSec=2", "OOMPolicy=continue"} {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s, on which docs/install.md relies", line)
		}
	}
}
