package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/bucket"
	"oncelog/internal/enroll"
	"oncelog/internal/objstore"
	"oncelog/internal/shared"
)

const (
	// bucketCheckTimeout must leave time to join, since the inviting node hangs up after a minute.
	bucketCheckTimeout = 20 * time.Second

	bucketURLSetting = "remote.log.storage.url"
	copyKeyFile      = "copy that file from another node of the cluster"
)

// checkKeyFile returns an error if a node with these settings would not start for lack of its keys.
func checkKeyFile(_ context.Context, cfg *config.Broker, b enroll.Bucket) error {
	_, err := readJoinersKeys(cfg, b)
	return err
}

// secretsOf returns what the admission has brought.
func secretsOf(b enroll.Bucket) (s shared.Secrets) {
	_ = json.Unmarshal(b.Secrets, &s) // There may be none.
	return s
}

func readJoinersKeys(cfg *config.Broker, b enroll.Bucket) (*objstore.Keyring, error) {
	keys, err := bucket.KeysOf(cfg, secretsOf(b))
	if err != nil {
		return nil, fmt.Errorf("this machine lacks the keys of the cluster's bucket: %w; %s",
			err, copyKeyFile)
	}
	return keys, nil
}

// checkBucket returns an error unless a node with these settings can use the cluster's bucket. It
// writes nothing.
func checkBucket(ctx context.Context, cfg *config.Broker, b enroll.Bucket) error {
	keys, err := readJoinersKeys(cfg, b)
	if err != nil || cfg.ControllerOnly() {
		return err
	}
	if keys.Check(b.KeyID) != nil {
		return fmt.Errorf("the cluster's bucket is encrypted with the key %.16s, which is not in "+
			"this machine's remote.log.storage.key.file: %s", b.KeyID, copyKeyFile)
	}
	if cfg.String(bucketURLSetting) == "" {
		return errors.New("the cluster has a bucket, but this machine's settings turn it off: " +
			"remove " + bucketURLSetting + " from them")
	}
	dirs, err := listBucket(ctx, cfg.String(bucketURLSetting), secretsOf(b).Login)
	if err == nil && b.Dir != "" && !slices.Contains(dirs, b.Dir) {
		err = fmt.Errorf("%s lacks the cluster's directory %s: mount the bucket, or correct %s",
			cfg.String(bucketURLSetting), b.Dir, bucketURLSetting)
	}
	if err != nil {
		return fmt.Errorf("this machine cannot use the cluster's bucket: %w; if the bucket is "+
			"down, join with --no-bucket-check", err)
	}
	return nil
}

// listBucket returns the top-level directories of the bucket at a URL.
func listBucket(ctx context.Context, url string, login objstore.Login) ([]string, error) {
	u, err := objstore.ParseURL(url)
	if err != nil {
		return nil, err
	}
	store, err := bucket.OpenAs(u, func() (objstore.Login, error) { return login, nil })
	if err != nil {
		return nil, err
	}
	if closer, ok := store.(io.Closer); ok {
		defer closer.Close()
	}
	ctx, cancel := context.WithTimeout(ctx, bucketCheckTimeout)
	defer cancel()
	// A mount that hangs ignores ctx. The goroutine then ends with the process.
	var dirs []string
	done := make(chan error, 1)
	go func() {
		var err error
		dirs, err = store.Dirs(ctx)
		done <- err
	}()
	select {
	case err := <-done:
		return dirs, err
	case <-ctx.Done():
		return nil, fmt.Errorf("%s does not answer within %v: check the network",
			url, bucketCheckTimeout)
	}
}

var bucketVariable = regexp.MustCompile(`^(AWS_\w+|SSL_CERT_(FILE|DIR)|(?i:(HTTPS?|NO)_PROXY))$`)

// adoptBucketVariables gives this process the variables with which a service reaches its bucket.
func adoptBucketVariables(env []string) {
	for _, line := range env {
		name, value, _ := strings.Cut(line, "=")
		if bucketVariable.MatchString(name) {
			_ = os.Setenv(name, value) // the name is valid
		}
	}
}
