//go:build postgres

package postgres

import (
	"context"
	"database/sql"
	"net"
	"os"
	"os/exec"
	"path/filepath"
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
	out, err := s.command("initdb", "-U", "postgres", "-A", "trust", "--no-sync").CombinedOutput()
	if err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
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

func (s *server) command(name string, args ...string) *exec.Cmd {
	if debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name); debian != nil {
		name = debian[0]
	}
	cmd := exec.Command(name, append(args, "-D", s.dir)...)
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
	s.process = s.command("postgres", args...)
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

func (s *server) exec(query string, args ...any) {
	s.t.Helper()
	_, err := s.Exec(query, args...)
	must(s.t, err)
}

func (s *server) number(query string, args ...any) (n int) {
	testenv.Eventually(s.t, patience, func() error { return s.QueryRow(query, args...).Scan(&n) })
	return n
}
