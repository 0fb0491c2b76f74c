//go:build postgres

package postgres

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

const patience = time.Minute

func TestMain(m *testing.M) {
	if url := os.Getenv(urlVariable); url != "" {
		runApplication(url, os.Args[1:])
	}
	captureWarnings()
	os.Exit(brokertest.Main(m.Run))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A server is a PostgreSQL process.
type server struct {
	*sql.DB
	t         testing.TB
	url       string
	dir, port string
	settings  []string
	process   *exec.Cmd
}

func startServer(t testing.TB, settings ...string) *server {
	return newServer(t, settings, "initdb", "-U", "postgres", "-A", "trust", "--no-sync")
}

// startStandby returns a physical standby of s.
func (s *server) startStandby() *server {
	return newServer(s.t, s.settings, "pg_basebackup", "-d", s.url, "-R", "-c", "fast", "-N")
}

// newServer starts a server on the directory that a program has filled.
func newServer(t testing.TB, settings []string, program string, args ...string) *server {
	dir, err := os.MkdirTemp("", "postgres") // another user cannot enter t.TempDir
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	if os.Getuid() == 0 {
		must(t, os.Chown(dir, nobody, nobody))
	}
	addr := brokertest.FreeAddr(t)
	s := &server{t: t, dir: dir, url: "postgres://postgres@" + addr + "/postgres?sslmode=disable"}
	s.settings = settings
	_, s.port, _ = net.SplitHostPort(addr)
	out, err := s.command(program, append(args, "-D", dir)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", program, err, out)
	}
	s.DB, err = sql.Open("pgx", s.url)
	must(t, err)
	t.Cleanup(func() {
		s.Close()
		s.crash()
	})
	s.start()
	return s
}

const nobody = 65534

// program returns the path of one of PostgreSQL's programs.
func program(name string) string {
	if dir := os.Getenv("POSTGRES_BIN"); dir != "" {
		return filepath.Join(dir, name)
	}
	if debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); debian != nil {
		return debian[0]
	}
	return name
}

func (s *server) command(name string, args ...string) *exec.Cmd {
	return s.unprivileged(exec.Command(program(name), args...))
}

func (s *server) unprivileged(cmd *exec.Cmd) *exec.Cmd {
	cmd.Dir = s.dir
	cmd.SysProcAttr = new(syscall.SysProcAttr)
	if os.Getuid() == 0 { // which PostgreSQL refuses
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

// start sets synchronous_commit=off, so that a crash loses every commit that has not insisted.
func (s *server) start() {
	args := []string{"-h", "127.0.0.1", "-p", s.port, "-k", "", "-c", "synchronous_commit=off"}
	for _, setting := range s.settings {
		args = append(args, "-c", setting)
	}
	s.process = s.command("postgres", append(args, "-D", s.dir)...)
	must(s.t, s.process.Start())
	testenv.Eventually(s.t, patience, func() error {
		_, err := s.ExecContext(context.Background(), "SELECT 1")
		return err
	})
}

// crash ends all the server's processes without a checkpoint.
func (s *server) crash() {
	if s.process != nil {
		s.process.Process.Signal(syscall.SIGQUIT)
		s.process.Wait()
	}
}

// failOver ends s, and promotes its standby, which must have been stopped.
func (s *server) failOver(standby *server) {
	s.crash()
	standby.start()
	standby.exec(`SELECT pg_promote()`)
}

// catchUp waits until the standby has all that its primary has written.
func (s *server) catchUp(primary *server) {
	var end string
	primary.exec(`CHECKPOINT`)
	must(s.t, primary.QueryRow(`SELECT pg_current_wal_flush_lsn()::text`).Scan(&end))
	s.number(`SELECT 1 WHERE pg_last_wal_replay_lsn() >= $1::text::pg_lsn`, end)
}

// requireStandby makes each synchronous commit wait for a standby.
func (s *server) requireStandby() {
	s.exec(`ALTER SYSTEM SET synchronous_standby_names = '*'`)
	s.exec(`CHECKPOINT`)
	s.crash()
	s.start()
}

// awaitStandbyWait returns a process other than the given one that waits for a standby.
func (s *server) awaitStandbyWait(other int) (pid int) {
	return s.number(`SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND pid <> $1`,
		other)
}

// copyByDump loads a dump of s into a new database, and returns its URL.
func (s *server) copyByDump(name string) (url string) {
	s.exec(`CREATE DATABASE ` + name)
	url = strings.Replace(s.url, "/postgres?", "/"+name+"?", 1)
	dump, err := s.command("pg_dump", s.url).Output()
	must(s.t, err)
	load := s.command("psql", "-Xq", "-v", "ON_ERROR_STOP=1", url)
	load.Stdin = bytes.NewReader(dump)
	if out, err := load.CombinedOutput(); err != nil {
		s.t.Fatalf("psql: %v\n%s", err, out)
	}
	return url
}

// startPooler starts a PgBouncer that drops the startup parameters, and returns its URL.
func (s *server) startPooler(mode string, ignored ...string) (url string) {
	addr := brokertest.FreeAddr(s.t)
	_, port, _ := net.SplitHostPort(addr)
	file := filepath.Join(s.dir, "pgbouncer-"+port+".ini")
	must(s.t, os.WriteFile(file, fmt.Appendf(nil, `[databases]
postgres = host=127.0.0.1 port=%s user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = any
pool_mode = %s
ignore_startup_parameters = %s
`, s.port, port, mode, strings.Join(ignored, ",")), 0o644))
	path, err := exec.LookPath("pgbouncer")
	if err != nil {
		path = "/usr/sbin/pgbouncer"
	}
	start(s.t, s.unprivileged(exec.Command(path, file))).await("process up")
	return "postgres://postgres@" + addr + "/postgres?sslmode=disable"
}

func (s *server) exec(query string, args ...any) {
	s.t.Helper()
	_, err := s.Exec(query, args...)
	must(s.t, err)
}

func (s *server) number(query string, args ...any) (n int) {
	testenv.Eventually(s.t, patience, func() error { return s.QueryRow(query, args...).Scan(&n) })
	return n
}
