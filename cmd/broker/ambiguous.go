package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/security/setup"
)

// dependsOnWorkDir reports whether the data directory of n is a relative path.
func dependsOnWorkDir(n *setup.Node) bool { return !filepath.IsAbs(n.Config.LogDirs()[0]) }

// checkAmbiguous returns an error if the user may mean a running broker that has another data
// directory than n, because of its working directory, flags or variables. A command on n would
// report success and leave that broker as it is.
func (s source) checkAmbiguous(n *setup.Node) error {
	named := !dependsOnWorkDir(n) &&
		slices.ContainsFunc(s.Set, func(s string) bool { return strings.HasPrefix(s, "log.dir") })
	if s.dir != "" || !s.repeatable() || named || n.Running() {
		return nil
	}
	given, _, err := config.Load(s.LoadOptions) // without the security policy's listeners
	if err != nil {
		return err
	}
	refuse := func(other string) error {
		return fmt.Errorf("no broker runs on %s, but %s: run this in that broker's working "+
			"directory with its settings, or to mean this directory add %s",
			n.DataDir(), other, prose.Command("--set", "log.dirs="+n.DataDir()))
	}
	unnamed := !n.Used() && !slices.ContainsFunc([]string{"log.dirs", "log.dir", "listeners"},
		given.IsGiven)
	file, _ := os.Stat(s.File)
	for _, other := range runningSources() {
		its, _ := os.Stat(other.File)
		if !filepath.IsAbs(other.File) && other.File != "" {
			its, _ = os.Stat(other.dir + "/" + other.File)
		}
		if unnamed || os.SameFile(file, its) {
			return refuse("one runs on " + other.node.DataDir())
		}
	}
	for _, l := range slices.Concat(given.Listeners(), n.Config.Listeners()) {
		socket, err := net.Listen("tcp", l.Address())
		if err == nil {
			socket.Close()
		} else if errors.Is(err, syscall.EADDRINUSE) {
			return refuse("its address " + l.Address() + " is in use")
		}
	}
	return nil
}
