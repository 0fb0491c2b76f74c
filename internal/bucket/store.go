package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"oncelog/config"
	"oncelog/internal/objstore"
	"oncelog/internal/objstore/s3"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// Open returns the store at a URL. It makes no request.
func Open(u objstore.URL) (objstore.Store, error) {
	if u.Dir != "" {
		return objstore.Dir{FS: vfs.OS, Root: u.Dir}, nil
	}
	return s3.Open(u)
}

// OpenWithKeys is like Open, with the keys that the settings name. It also returns those.
func OpenWithKeys(u objstore.URL, cfg *config.Broker) (objstore.Store, *objstore.Keyring, error) {
	keys, err := ReadKeys(cfg)
	if err != nil {
		return nil, nil, err
	}
	s, err := Open(u)
	if err != nil {
		return nil, nil, err
	}
	return objstore.Encrypted(s, func() *objstore.Keyring { return keys }), keys, nil
}

// OpenOwn returns the store that the settings name, or nil if they name none.
func OpenOwn(cfg *config.Broker) (objstore.Store, error) {
	const setting = "remote.log.storage.url"
	if cfg.String(setting) == "" {
		return nil, nil
	}
	u, err := objstore.ParseURL(cfg.String(setting))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	s, _, err := OpenWithKeys(u, cfg)
	return s, err
}

// ClusterOf returns the id of the cluster whose directories the settings name, or "".
func ClusterOf(cfg *config.Broker) string {
	p, _ := logdir.ReadProperties(vfs.OS, cfg.LogDirs()[0]) // The directories may be empty.
	return p.ClusterID
}

// ReadKeys returns the keys of the file that the settings name, or nil if they name none.
func ReadKeys(cfg *config.Broker) (*objstore.Keyring, error) {
	const setting = "remote.log.storage.key.file"
	name := cfg.String(setting)
	if name == "" {
		return nil, nil
	}
	text, err := config.ReadText(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	keys, err := objstore.ParseKeyring(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w", setting, name, err)
	}
	return keys, nil
}

// WithHome returns s as one cluster reads it. If another cluster's directory is gone while its own
// is there, the bucket is mounted, and the objects that it was restored with are missing.
func WithHome(s objstore.Store, home func() History) objstore.Store {
	return homeStore{objstore.Wrapper{Store: s}, home}
}

type homeStore struct {
	objstore.Wrapper
	home func() History
}

func (s homeStore) Get(
	ctx context.Context, key string, offset, length int64,
) (io.ReadCloser, int64, error) {
	r, size, err := s.Store.Get(ctx, key, offset, length)
	if errors.Is(err, objstore.ErrNoDir) && s.home() != "" && !s.home().Owns(key) {
		for _, err := range s.List(ctx, string(s.home())) {
			return nil, 0, cmp.Or(err, objstore.Missing(key))
		}
	}
	return r, size, err
}
