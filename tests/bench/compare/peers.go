package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Values of the -peer flag. They also key the results.
const (
	peerKafka    = "kafka"
	peerKfake    = "kfake"
	peerBaseline = "baseline"
)

const peerUsage = "`broker` to compare with: kafka, kfake, or baseline (another Oncelog)"

// portsPerBroker leaves each broker room for additional listeners.
const portsPerBroker = 10

// oncelogArgs are Oncelog's default arguments. The empty file selects Kafka's default settings.
const oncelogArgs = " --config /dev/null --set node.id=1" +
	" --set listeners=PLAINTEXT://127.0.0.1:{port}" +
	" --set log.dirs={dir}/data --set http.listener= {settings}"

// brokerSpecs returns the brokers to compare, building binaries in dir where needed.
func (o options) brokerSpecs(ctx context.Context, dir string) (specs []brokerSpec, err error) {
	oncelog := os.Getenv("BENCH_ONCELOG")
	if oncelog == "" {
		oncelog, err = buildRelease(ctx, dir)
		if err != nil {
			return nil, err
		}
		oncelog += oncelogArgs
	}
	peer, err := peerCommand(ctx, o.peer, oncelog, dir)
	if err != nil {
		return nil, err
	}
	if peer != "" {
		specs = append(specs, brokerSpec{o.peer, peer, o.port + portsPerBroker, 0})
	}
	return append(specs, brokerSpec{"oncelog", oncelog, o.port, int(o.acls)}), nil
}

// peerCommand returns the command that starts peer, or "" to measure Oncelog alone.
func peerCommand(ctx context.Context, peer, oncelog, dir string) (string, error) {
	switch peer {
	case peerKafka:
		return os.Getenv("BENCH_KAFKA"), nil
	case peerKfake:
		if command := os.Getenv("BENCH_KFAKE"); command != "" {
			return command, nil
		}
		binary, err := buildKfake(ctx, dir)
		return binary + " -port {port} {settings}", err
	case peerBaseline:
		return cmp.Or(os.Getenv("BENCH_BASELINE"), oncelog), nil
	}
	return "", fmt.Errorf("unknown peer %q, want kafka, kfake or baseline", peer)
}

// buildRelease compiles the binary that is shipped into dir, and returns its path.
func buildRelease(ctx context.Context, dir string) (string, error) {
	return build(ctx, filepath.Join(dir, "oncelog"), "packaging/build")
}

// buildKfake compiles kfake into dir, and returns its path.
func buildKfake(ctx context.Context, dir string) (string, error) {
	return build(ctx, filepath.Join(dir, "kfake"),
		"go", "build", "-C", "tests/bench/compare/kfake", "-o")
}

// build runs command in the root of the module, with the absolute path of binary as its last
// argument. It returns that path.
func build(ctx context.Context, binary string, command ...string) (string, error) {
	root, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "oncelog").Output()
	if err != nil {
		return "", fmt.Errorf("locate the oncelog module from the working directory: %w", err)
	}
	binary, err = filepath.Abs(binary)
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, command[0], append(command[1:], binary)...)
	cmd.Dir = strings.TrimSpace(string(root))
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%v: %w\n%s", cmd, err, out)
	}
	return binary, nil
}
