package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"oncelog/tools"
)

var serverStartCommand = command{
	name:    "kafka-server-start",
	usage:   "[-daemon] FILE [--override key=value]...",
	summary: "run the broker with the command line of Kafka's start script",
	setup: func(p *process, fs *flag.FlagSet) func([]string) int {
		var f serveFlags
		f.define(p, fs)
		daemon := fs.Bool("daemon", false, "return once the broker is ready; log to "+
			"$LOG_DIR/kafkaServer.out or a temporary file")
		version := fs.Bool("version", false, "print the compatible Kafka version")
		return func(args []string) int {
			switch err := f.takeFile(args); {
			case *version:
				_, revision := buildVersion()
				fmt.Fprintf(p.stdout, "%s (Commit:%s)\n",
					tools.KafkaVersion, cmp.Or(revision, "unknown"))
				return 0
			case err != nil || f.file == "":
				fmt.Fprintln(p.stdout, "USAGE: kafka-server-start [-daemon] server.properties "+
					"[--override property=value]*")
				return 1
			case !*daemon:
				return p.serve(f, nil)
			}
			if err := p.startDaemon(f); err != nil {
				return p.fail(1, err)
			}
			return 0
		}
	},
}

// startDaemon starts a broker in a new session and blocks until it is ready.
func (p *process) startDaemon(f serveFlags) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log, err := openDaemonLog(p.getenv("LOG_DIR"))
	if err != nil {
		return err
	}
	defer log.Close()
	ready, notify, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd := &exec.Cmd{
		Path: self, Env: p.env, Stdout: log, Stderr: log, ExtraFiles: []*os.File{notify},
		SysProcAttr: newSession(),
		Args: []string{
			p.executableName(), "serve", "--ready-fd=3", "--config", f.file, "--log-level",
			f.logLevel,
			"--log-format", f.logFormat,
		},
	}
	for _, s := range f.set {
		cmd.Args = append(cmd.Args, "--set", s)
	}
	err = cmd.Start()
	notify.Close()
	if err != nil {
		return err
	}
	if n, _ := ready.Read(make([]byte, 1)); n == 0 {
		return fmt.Errorf("the broker did not start (%v): see %s", cmd.Wait(), log.Name())
	}
	fmt.Fprintf(p.stderr, "process %d is ready and logs to %s\n", cmd.Process.Pid, log.Name())
	return nil
}

func openDaemonLog(dir string) (*os.File, error) {
	if dir == "" {
		return os.CreateTemp("", "kafkaServer-*.out")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(dir, "kafkaServer.out"),
		os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
}

func serverStopCommand() command {
	return command{
		name:    "kafka-server-stop",
		summary: "send SIGTERM to the brokers that run this executable",
		details: "As ExecStop of a systemd unit it stops only that unit's broker ($MAINPID).",
		setup: func(p *process, _ *flag.FlagSet) func([]string) int {
			return func([]string) int {
				pids := runningBrokers(cmp.Or(p.getenv("MAINPID"), "[0-9]*"))
				if len(pids) == 0 {
					fmt.Fprintln(p.stdout, "No kafka server to stop")
					return 1
				}
				var failed error
				for _, pid := range pids {
					broker, err := os.FindProcess(pid)
					if err == nil {
						err = broker.Signal(syscall.SIGTERM)
					}
					failed = errors.Join(failed, err)
				}
				if failed != nil {
					return p.fail(1, failed)
				}
				return 0
			}
		},
	}
}

// runningBrokers returns the ids that match glob and belong to brokers started from this
// executable's path, even if the file has since been replaced. It skips other PID namespaces, such
// as containers.
func runningBrokers(glob string) (pids []int) {
	identity := func(dir string) string {
		exe, _ := os.Readlink(dir + "/exe")
		namespace, _ := os.Readlink(dir + "/ns/pid")
		return namespace + strings.TrimSuffix(exe, " (deleted)")
	}
	self := identity("/proc/self")
	dirs, _ := filepath.Glob("/proc/" + glob)
	for _, dir := range dirs {
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil || self == "" || identity(dir) != self {
			continue
		}
		argv := readWords(dir + "/cmdline")
		args := arguments(argv)
		if argv[0] != "" && (impliesServe(args) || args[0] == "serve" ||
			strings.HasPrefix(args[0], serverStartCommand.name)) {
			pids = append(pids, pid)
		}
	}
	return pids
}
