package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"oncelog/config"
	"oncelog/internal/refusal"
	"oncelog/internal/vfs"
	"oncelog/security/setup"
	"oncelog/server"
)

const (
	// restartStatusVariable is set by the unit, whose systemd starts the service again after that
	// exit code. So a restart also applies a new unit and environment file.
	restartStatusVariable = "ONCELOG_RESTART_STATUS"
	restartStatus         = 75
	// restartedVariable tells a process that its predecessor has used up --ready-fd.
	restartedVariable = "ONCELOG_RESTARTED"
)

// A program is the file that this process was started from. An upgrade replaces it.
type program struct {
	path    string
	running os.FileInfo // nil if the file is unknown
}

func findProgram() program {
	path, err := os.Executable()
	if err != nil {
		return program{}
	}
	info, _ := os.Stat(path) // run reports a missing file.
	return program{path, info}
}

// run returns the output of the installed program, or its last line of errors.
func (g program) run(ctx context.Context, env []string, args ...string) ([]byte, error) {
	var problems bytes.Buffer
	cmd := exec.CommandContext(ctx, g.path, args...)
	cmd.Args[0] = "broker" // It must use no other settings than those that it gets.
	cmd.Env = env
	cmd.Stderr = &problems
	out, err := cmd.Output()
	lines := strings.Split(strings.TrimSpace(problems.String()), "\n")
	if last := lines[len(lines)-1]; err != nil && last != "" {
		return nil, errors.New(strings.TrimPrefix(last, "oncelog: config check: "))
	}
	return out, err
}

// installedVersion returns "" unless the file has been replaced.
func (g program) installedVersion(ctx context.Context) string {
	info, err := os.Stat(g.path)
	if err != nil || os.SameFile(info, g.running) {
		return ""
	}
	var described struct{ Version string }
	out, err := g.run(ctx, nil, "version", "--json")
	if err != nil || json.Unmarshal(out, &described) != nil || described.Version == "" {
		return "unknown"
	}
	return described.Version
}

func isSupervised(env []string) bool {
	return (&process{env: env}).getenv(restartStatusVariable) == fmt.Sprint(restartStatus)
}

// An environmentFile is that of the service, as it was when the process started.
type environmentFile struct {
	variables []string
	changed   time.Time // zero if there is no file
}

func readEnvironmentFile() (e environmentFile) {
	if info, err := os.Stat(installedEnvironment); err == nil {
		e.changed = info.ModTime()
	}
	e.variables = readEnvironment(installedEnvironment)
	return e
}

// nextSource returns where the settings come from after a restart of the process.
func (s *service) nextSource() (source, error) {
	next := s.source
	if !next.repeatable() {
		return next, errUnrepeatable
	}
	if !isSupervised(next.Env) || next.File != installedConfig {
		return next, nil
	}
	now := readEnvironmentFile()
	if now.changed.Equal(s.environment.changed) {
		return next, nil
	}
	if _, err := config.ReadText(installedEnvironment); errors.Is(err, fs.ErrPermission) {
		return next, fmt.Errorf(`%s has changed, and only root can check it: run "chgrp oncelog" `+
			`and "chmod 640" on it, or restart this node with systemctl`, installedEnvironment)
	}
	kept := slices.DeleteFunc(slices.Clone(next.Env),
		func(variable string) bool { return slices.Contains(s.environment.variables, variable) })
	next.Env = slices.Concat(kept, now.variables)
	return next, nil
}

// loadNext returns the settings after a restart, unless those make another node of the process.
func (s *service) loadNext(n *setup.Node, values map[string]string) (*config.Broker, error) {
	from, err := s.nextSource()
	if err != nil {
		return nil, err
	}
	next, err := from.loadWithShared(values)
	if err == nil {
		next, err = next.InForce()
	}
	if err != nil {
		return nil, err
	}
	if !next.Is(n) || next.Config.MetadataHome() != n.Config.MetadataHome() ||
		next.Config.NodeID() != n.Config.NodeID() || n.Clustered() && !next.Clustered() ||
		n.Policy != nil && next.Policy == nil {
		return nil, fmt.Errorf("with its present settings and files it would start as another "+
			"node, from %s. To move its data, stop it, move all of %s, and start it",
			next.Config.MetadataHome(), n.Config.MetadataHome())
	}
	for _, dir := range n.Config.LogDirs() {
		if !slices.Contains(next.Config.LogDirs(), dir) &&
			refusal.Topics(vfs.OS, []string{dir}) != nil {
			return nil, fmt.Errorf("its log.dirs lack %s: move the partitions there first", dir)
		}
	}
	return next.Config, next.Config.Supported()
}

// processOf returns the process as the server of n sees it.
func (s *service) processOf(n *node) *server.Process {
	return &server.Process{
		Shared: n.secured.Shared, Installed: s.program.installedVersion, Check: s.checkProgram,
		Load: func(values map[string]string) (*config.Broker, error) {
			return s.loadNext(n.secured, values)
		},
		Restart: func() error {
			if !n.requestRestart(restartRequest{reason: toRunProgram, reply: func(error) {}}) {
				return errors.New("it is restarting already")
			}
			return nil
		},
	}
}

func (s *service) checkProgram(ctx context.Context) error {
	next, err := s.nextSource()
	if err != nil {
		return err
	}
	f := configFlags{file: next.File, set: next.Set}
	_, err = s.program.run(ctx, next.Env, append([]string{"config", "check"}, f.args()...)...)
	return err
}

// startProgram hands over to the installed program, after the node has stopped.
func (p *process) startProgram(g program) int {
	if isSupervised(p.env) {
		return restartStatus
	}
	env := p.env
	if p.getenv(restartedVariable) == "" {
		env = append(slices.Clip(env), restartedVariable+"=true")
	}
	return p.fail(1, fmt.Errorf("cannot start %s: %w", g.path, syscall.Exec(g.path, os.Args, env)))
}
