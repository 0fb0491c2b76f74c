package workload

import (
	"bufio"
	"bytes"
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
)

//go:embed java
var javaSource embed.FS

// StartJava is like Start, but runs all clients except the reader with Kafka's Java client. It
// needs a JDK and Maven.
func (l *Load) StartJava(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, javaSource); err != nil {
		t.Fatal(err)
	}
	mvn := exec.CommandContext(l.ctx, "mvn", "-B", "-q", "dependency:copy-dependencies")
	mvn.Dir = filepath.Join(dir, "java")
	if out, err := mvn.CombinedOutput(); err != nil {
		t.Fatalf("mvn: %v\n%s", err, out)
	}
	cmd := exec.CommandContext(l.ctx, "java", "-Xmx256m", "-XX:+UseSerialGC",
		"-XX:TieredStopAtLevel=1", "-cp", "target/dependency/*", "Workload.java",
		strings.Join(l.Brokers, ","), l.Prefix, fmt.Sprint(int64(l.Seed)),
		fmt.Sprint(l.Timeout.Milliseconds()), fmt.Sprint(l.SessionTimeout.Milliseconds()),
		fmt.Sprint(l.Pause.Milliseconds()))
	var stderr bytes.Buffer
	cmd.Dir = mvn.Dir
	cmd.Stderr = &stderr
	stdin, _ := cmd.StdinPipe() // both fail only after Start
	stdout, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	l.writers.Add(1)
	written := sync.OnceFunc(l.writers.Done)
	l.copiers.Go(func() {
		<-l.writing.Done()
		fmt.Fprintln(stdin)
		<-l.copying.Done()
		stdin.Close()
	})
	l.copiers.Go(func() {
		defer written()
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			if lines.Text() == "written" {
				written()
			} else {
				l.record(lines.Text())
			}
		}
		if err := cmd.Wait(); err != nil {
			l.fault("java: %v\n%s", err, &stderr)
		}
	})
	l.follow.Go(l.followCommitted)
}

// record adds a line of the Java program's output to the history.
func (l *Load) record(line string) {
	event, rest, _ := strings.Cut(line, " ")
	l.mu.Lock()
	defer l.mu.Unlock()
	switch event {
	case "begin":
		l.transactions[rest] = &transaction{outcome: aborted, records: map[int32][]string{}}
	case "send":
		fields := strings.Split(rest, "/")
		p, _ := strconv.Atoi(fields[2])
		tx := l.transactions[fields[0]+"/"+fields[1]]
		tx.records[int32(p)] = append(tx.records[int32(p)], rest)
	case "committing":
		l.transactions[rest].outcome = unknown
	case "committed":
		l.transactions[rest].outcome = committed
	case "acked":
		l.acked = append(l.acked, rest)
	case "step":
		l.steps[rest]++
	default:
		l.faults = append(l.faults, line)
	}
}
