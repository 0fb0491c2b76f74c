package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/protocol"
)

const healthWithin = 5 * time.Second

var healthCommand = command{
	name:    "health",
	usage:   "[flags] [URL|FILE]",
	summary: "ask a running broker whether it is ready",
	details: `The exit code is 0 if it is. Without a URL the address is found as serve finds
it: give this command the same file, environment and flags. It asks /readyz at
http.listener, or the Kafka listener where only that identifies the broker.`,
	setup: func(p *process, fs *flag.FlagSet) func([]string) int {
		var f serveFlags
		f.define(p, fs)
		return func(args []string) int { return p.health(f.configFlags, args) }
	},
}

// probe asks a broker whether it is ready, and returns its answer.
type probe func(context.Context) (string, error)

func (p *process) health(f configFlags, args []string) int {
	if len(args) > 1 {
		return p.misuse("it takes at most one URL")
	}
	var ask probe
	if len(args) == 1 {
		if _, err := os.Stat(args[0]); strings.HasSuffix(args[0], ".properties") || err == nil && strings.ContainsAny(args[0], "./") {
			f.file = args[0]
		} else if _, err := url.Parse(readyURL(args[0])); err != nil {
			return p.misuse("%v", err)
		} else {
			ask = probeHTTP(args[0])
		}
	}
	if ask == nil {
		var err error
		if ask, err = p.findProbe(f); err != nil {
			return p.fail(1, err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), healthWithin)
	defer cancel()
	answer, err := ask(ctx)
	if err != nil {
		return p.fail(1, fmt.Errorf("not healthy: %w", err))
	}
	fmt.Fprintln(p.stdout, answer)
	return 0
}

// findProbe returns the probe for the broker that these settings would start.
func (p *process) findProbe(f configFlags) (probe, error) {
	cfg, _, err := p.loadConfig(f)
	if err != nil && f.file == "" && len(f.set) == 0 {
		// A start script may have completed the environment for the broker alone.
		var env []string
		for _, e := range p.env {
			if strings.Contains(e, "_HTTP_LISTENER=") {
				env = append(env, e)
			}
		}
		cfg, _, err = config.Load(config.LoadOptions{Env: env})
	}
	if err != nil {
		return nil, err
	}
	address, listener := cfg.String("http.listener"), cfg.Listeners()[0]
	hasHTTP := address != "" && !strings.HasSuffix(address, ":0")
	switch {
	case hasHTTP && (cfg.IsGiven("http.listener") || listener.Port == 0):
		return probeHTTP(dialable(address)), nil
	case listener.Port == 0:
		return nil, errors.New("the settings name no fixed port: pass the URL of the ready line")
	case !hasHTTP || cfg.IsGiven("listeners") || f.file != "":
		// Another broker on this host may hold the default HTTP port.
		return probeKafka(dialable(listener.Address())), nil
	}
	return func(ctx context.Context) (string, error) {
		answer, err := probeHTTP(dialable(address))(ctx)
		if err != nil && !errors.Is(err, errNotReady) {
			return probeKafka(dialable(listener.Address()))(ctx)
		}
		return answer, err
	}, nil
}

// dialable replaces a host that stands for all interfaces with loopback.
func dialable(address string) string {
	if host, port, _ := net.SplitHostPort(address); host == "" || net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// readyURL adds the scheme and the path where they are missing.
func readyURL(s string) string {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	if base := strings.TrimSuffix(s, "/"); strings.Count(base, "/") == 2 {
		return base + "/readyz"
	}
	return s
}

var errNotReady = errors.New("503 Service Unavailable")

func probeHTTP(address string) probe {
	return func(ctx context.Context) (string, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, readyURL(address), nil)
		if err != nil {
			return "", err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return "", err
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
		answer := strings.TrimSpace(string(body))
		switch resp.StatusCode {
		case http.StatusOK:
			return answer, nil
		case http.StatusServiceUnavailable:
			return "", fmt.Errorf("%w: %s", errNotReady, answer)
		}
		return "", fmt.Errorf("%s: %s", resp.Status, answer)
	}
}

// probeKafka relies on connections being served only once the broker is ready.
func probeKafka(address string) probe {
	return func(ctx context.Context) (string, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return "", err
		}
		client := protocol.NewClient(conn, "oncelog-health")
		defer client.Close()
		if _, err := client.Request(ctx, kmsg.NewPtrApiVersionsRequest()); err != nil {
			return "", fmt.Errorf("%s: %w", address, err)
		}
		return "ready", nil
	}
}
