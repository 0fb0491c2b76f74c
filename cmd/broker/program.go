package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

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

// runsAsService reports whether this process, with the settings of s, is the installed service.
func runsAsService(s source) bool {
	groups, _ := os.ReadFile("/proc/self/cgroup") // Only Linux has it, and systemd.
	return isSupervised(s.Env) && (s.File == installedConfig ||
		bytes.Contains(groups, []byte("/system.slice/"+installedUnit+"\n")))
}

// nextSource returns where the settings come from after a restart of the process.
func (s *service) nextSource() (next source, err error) {
	next = s.source
	if !next.repeatable() {
		return next, errUnrepeatable
	}
	if !runsAsService(next) {
		return next, nil
	}
	shown := ""
	if s.source.unit.shown { // Only descriptions of the same kind can be compared.
		shown = showUnit()
	}
	next.unit = newUnit(shown, findDropIns())
	next.Env, err = s.source.unit.nextEnvironment(next.Env, next.unit)
	return next, err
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
	if err := cmp.Or(err, next.unit.flaw); err != nil {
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
