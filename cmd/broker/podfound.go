package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"oncelog/config"
	"oncelog/internal/pod"
	"oncelog/security/setup"
)

// found makes the empty pod 0 the first node of a cluster.
func (pd *podNode) found(ctx context.Context, n *setup.Node) error {
	password, err := pd.secretValue(ctx, pod.AdminKey, rand.Text())
	if err != nil {
		return err
	}
	if pd.restores {
		if err := pd.restore(ctx, n, password); err != nil {
			return fmt.Errorf("%w; after a change of the values, delete this pod", err)
		}
		return nil
	}
	pd.log.Info("forming a cluster, because all pods are empty")
	var authority []byte
	key, err := config.ReadText(filepath.Join(pd.dir, "ca.key"))
	if err == nil {
		var cert string
		cert, err = config.ReadText(filepath.Join(pd.dir, pod.AuthorityKey))
		authority = []byte(key + "\n" + cert)
	} else if errors.Is(err, fs.ErrNotExist) && (pd.secret != "" || pd.certDir != "") {
		err = nil // The node makes an authority, also as a reserve for a certificate of the user.
	}
	if err != nil {
		return err
	}
	pd.hasFounded = true
	return n.Found(pd.joinOptions(), authority, password)
}
