package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
)

// profileSettings open the HTTP port of node i. Profiles require a login, even on loopback.
func (c *cluster) profileSettings(i int) []string {
	return []string{
		"http.listener=" + c.nodeAddress(i, httpPort),
		"http.security.protocol=SASL_PLAINTEXT", "listener.name.http.sasl.enabled.mechanisms=PLAIN",
		"listener.name.http.plain.sasl.jaas.config=org.apache.kafka.common.security.plain." +
			`PlainLoginModule required user_compare="` + c.password + `";`,
	}
}

// profile repeats a load while it saves a CPU profile of each node in dir.
func (b *testbed) profile(ctx context.Context, l load, dir string) (err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	saved := make(chan error, 1)
	go func() {
		saved <- eachNode(func(i int) error {
			name := fmt.Sprintf("%s-%s-%d.pprof", b.cluster.name, l.name, i+1)
			name = filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
			return b.cluster.saveProfile(ctx, i, name)
		})
	}()
	for len(saved) == 0 && err == nil {
		_, err = l.run(ctx, b)
	}
	return errors.Join(err, <-saved)
}

func (c *cluster) saveProfile(ctx context.Context, i int, file string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	url := "http://" + c.nodeAddress(i, httpPort) + "/debug/pprof/profile?seconds=10"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.SetBasicAuth("compare", c.password)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("profile %s: %s: %s", c.node(i).name, resp.Status, data)
	}
	return os.WriteFile(file, data, 0o644)
}
