//go:build bench && linux

package streams

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

var kafkaJars = os.Getenv("KAFKA_JARS")

// A process runs a job.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	began time.Time
}

// start starts j with further environment variables. The end of the test kills it.
func (j job) start(t *testing.T, env ...string) *process {
	encoded, err := json.Marshal(j)
	check(t, err)
	cmd := exec.Command(os.Args[0])
	if j.Streams {
		// RocksDB unpacks its library into the temporary directory, and a kill leaves it there.
		cmd = exec.Command("java", "-cp", kafkaJars+"/*:"+j.Dir, "-Djava.io.tmpdir="+j.Dir,
			"-Dlog4j2.configurationFile=../../suites/kafka/log4j2.properties", "-Dlog.level=error",
			j.class(), j.Program, j.Broker, j.Name, input.Name(), j.Dir)
	}
	cmd.Env = append(append(os.Environ(), jobVariable+"="+string(encoded)), env...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	p := &process{t, cmd, time.Now()}
	check(t, cmd.Start())
	t.Cleanup(func() { p.stop(syscall.SIGKILL) })
	return p
}

// compile writes the bytecode of the job's class to its directory.
func (j job) compile(t *testing.T) {
	javac := exec.Command("javac", "-proc:none", "-cp", kafkaJars+"/*", "-d", j.Dir,
		j.class()+".java")
	if out, err := javac.CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
}

// stop ends the process and returns the CPU time that it used.
func (p *process) stop(s syscall.Signal) time.Duration {
	p.cmd.Process.Signal(s)
	p.cmd.Wait()
	return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
}

// memoryMiB returns a field of /proc/PID/status.
func (p *process) memoryMiB(field string) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	check(p.t, err)
	_, rest, _ := strings.Cut(string(status), field+":")
	var kib float64
	_, err = fmt.Sscan(rest, &kib)
	check(p.t, err)
	return kib / 1024
}

func (p *process) sockets() (n int) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", p.cmd.Process.Pid))
	check(p.t, err)
	for _, file := range files {
		if target, _ := os.Readlink(file); strings.HasPrefix(target, "socket:") {
			n++
		}
	}
	return n
}
