package conformance

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

// brokerCommand returns a command whose environment describes a broker in dir on a free port.
func brokerCommand(t *testing.T, dir string, args ...string) *exec.Cmd {
	t.Helper()
	brokertest.NeedOwn(t)
	binary := brokertest.Binary(t)
	cmd := exec.CommandContext(within(t, time.Minute), binary, args...)
	cmd.Env = []string{
		"KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0", "KAFKA_HTTP_LISTENER=", "KAFKA_LOG_DIRS=" + dir,
	}
	return cmd
}

func wantOutput(t *testing.T, cmd *exec.Cmd, code int, want string) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		t.Errorf("%v: %v, want code %d and %q\n%s", cmd.Args, err, code, want, out)
	}
	return string(out)
}

// logField returns the first key=value of a log.
func logField(log, key string) string {
	return regexp.MustCompile(`\b` + key + `=\S+`).FindString(log)
}

func TestBrokerSurvivesHangupAndClosedLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cmd := brokerCommand(t, dir, "--log-level", "debug")
	log, pipe := launch(t, cmd)
	pipe.Close()
	cmd.Process.Signal(syscall.SIGHUP)
	cmd.Process.Signal(syscall.SIGPIPE)
	wantOutput(t, brokerCommand(t, dir, "health", "--set", logField(log, "listeners")), 0, "ready")
	cmd.Process.Signal(syscall.SIGTERM)
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, ".kafka_cleanshutdown")); err != nil {
		t.Error(err)
	}
}

func TestStartupLogsOneLine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, killed := range []bool{false, true} {
		cmd := brokerCommand(t, dir, "--set", "create.topics=a:3:1")
		log, _ := launch(t, cmd)
		if strings.Count(log, "\n") != 1 || strings.Contains(log, "recovery.bytes=") != killed {
			t.Errorf("after a kill: %t\n%s", killed, log)
		}
		testenv.Eventually(t, 10*time.Second, func() error { // it is created in the background
			_, err := os.Stat(filepath.Join(dir, "a-0", "00000000000000000000.log"))
			return err
		})
		cmd.Process.Kill()
		cmd.Wait()
	}
}

// A broker starts although its default HTTP port is in use. The health command does not confuse it
// with the port's owner.
func TestSeveralBrokersOnOneHost(t *testing.T) {
	t.Parallel()
	brokertest.NeedOwn(t)
	first := brokertest.Start(t)
	shared := "http.listener=" + strings.TrimPrefix(first.URL(), "http://")
	write := func(text string) string {
		name := filepath.Join(t.TempDir(), "server.properties")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	command := func(args ...string) *exec.Cmd {
		cmd := brokerCommand(t, "", args...)
		cmd.Env = []string{"ONCELOG_DEFAULTS=" + write(shared)}
		return cmd
	}
	second := command(write("listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=" + t.TempDir()))
	log, _ := launch(t, second)
	file := write(logField(log, "listeners"))
	byEnv := command("health")
	byEnv.Env = append(byEnv.Env,
		"KAFKA_HTTP_LISTENER="+strings.TrimPrefix(logField(log, "http"), "http=http://"))
	wantOutput(t, byEnv, 0, "ready")
	wantOutput(t, command("health", file), 0, "ready")
	second.Process.Kill()
	second.Wait()
	wantOutput(t, command("health", "--config", file), 1, "not healthy")
	wantOutput(t, command("health"), 0, "ready")
}

func TestReadinessIsReportedAtAnyLog4jLevel(t *testing.T) {
	t.Parallel()
	name := fmt.Sprintf("@oncelog-notify-%d", os.Getpid())
	systemd, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	cmd := brokerCommand(t, t.TempDir(), "--set", "no.such.key=1")
	cmd.Env = append(cmd.Env, "NOTIFY_SOCKET="+name, "KAFKA_LOG4J_ROOT_LOGLEVEL=ERROR")
	if log, _ := launch(t, cmd); strings.Contains(log, "WARN") {
		t.Error(log)
	}
	systemd.SetDeadline(time.Now().Add(time.Minute))
	message := make([]byte, 64)
	if n, _, err := systemd.ReadFrom(message); string(message[:n]) != "READY=1" {
		t.Errorf("%q, %v", message[:n], err)
	}
}

// The binary supports a service's use of Kafka's scripts: format, start as a daemon, and stop.
func TestKafkaServerScripts(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	logs := t.TempDir()
	script := func(name string, args ...string) *exec.Cmd {
		cmd := brokerCommand(t, dir, args...)
		cmd.Args[0] = "bin/" + name + ".sh"
		cmd.Env = append(cmd.Env, "LOG_DIR="+logs)
		return cmd
	}
	id := strings.TrimSpace(wantOutput(t, script("kafka-storage", "random-uuid"), 0, ""))
	format := []string{"format", "--standalone", "-t=" + id, "-c", os.DevNull}
	wantOutput(t, script("kafka-storage", format...), 0, "Formatting")
	wantOutput(t, script("kafka-storage", format...), 1, "already formatted")
	wantOutput(t, script("kafka-storage", append(format, "--ignore-formatted")...), 0,
		"already formatted")
	wantOutput(t, script("kafka-server-start"), 1, "USAGE")
	wantOutput(t, script("kafka-server-start", "-daemon", os.DevNull, "--override", "node.id=x"), 1,
		"did not start")

	var pid int
	out := wantOutput(t, script("kafka-server-start", "-daemon", os.DevNull), 0, "is ready")
	if _, err := fmt.Sscanf(out, "process %d", &pid); err != nil {
		t.Fatal(err)
	}
	daemon, _ := os.FindProcess(pid)
	defer daemon.Kill()
	stop := script("kafka-server-stop")
	stop.Env = append(stop.Env, fmt.Sprint("MAINPID=", pid))
	wantOutput(t, stop, 0, "")
	for ctx := within(t, time.Minute); ; pauseFor(ctx, 10*time.Millisecond) {
		log, _ := os.ReadFile(filepath.Join(logs, "kafkaServer.out"))
		if strings.Contains(string(log), "msg=stopped") {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("not stopped:\n%s", log)
		}
	}
	meta, _ := os.ReadFile(filepath.Join(dir, "meta.properties"))
	if !strings.Contains(string(meta), "cluster.id="+id+"\n") {
		t.Errorf("not cluster %s:\n%s", id, meta)
	}
}

func TestUnwritableDirectoryNamesUserAndCommand(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "my data")
	if err := os.Mkdir(dir, 0o555); err != nil {
		t.Fatal(err)
	}
	cmd := brokerCommand(t, dir)
	uid := os.Geteuid()
	gid := os.Getegid()
	if uid == 0 {
		// Another user cannot reach the binary by its path.
		binary, err := os.Open(cmd.Path)
		if err != nil {
			t.Fatal(err)
		}
		defer binary.Close()
		uid = 65532
		gid = 65532
		cmd.Path = "/proc/self/fd/3"
		cmd.ExtraFiles = []*os.File{binary}
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Credential: &syscall.Credential{Uid: 65532, Gid: 65532},
		}
	}
	wantOutput(t, cmd, 1, fmt.Sprintf("chown -R %d:%d '%s'", uid, gid, dir))
}
