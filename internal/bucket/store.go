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
	"oncelog/internal/shared"
	"oncelog/internal/vfs"
	"oncelog/logdir"
)

// Open returns the store at a URL. It makes no request.
func Open(u objstore.URL) (objstore.Store, error) { return OpenAs(u, nil) }

// OpenAs is like Open, with a login as for s3.OpenAs.
func OpenAs(u objstore.URL, login func() (objstore.Login, error)) (objstore.Store, error) {
	if u.Dir != "" {
		return objstore.Dir{FS: vfs.OS, Root: u.Dir}, nil
	}
	return s3.OpenAs(u, login)
}

// StoredLogin returns the login for OpenAs that a node has in its directory.
func StoredLogin(cfg *config.Broker) func() (objstore.Login, error) {
	return func() (objstore.Login, error) {
		s, err := shared.ReadSecrets(vfs.OS, cfg.MetadataHome())
		return s.Login, err
	}
}

// OpenWithKeys is like Open, with the keys and the login of a node. It also returns the keys.
func OpenWithKeys(u objstore.URL, cfg *config.Broker) (objstore.Store, *objstore.Keyring, error) {
	secrets, err := shared.ReadSecrets(vfs.OS, cfg.MetadataHome())
	if err != nil {
		return nil, nil, err
	}
	return OpenWithSecrets(u, cfg, secrets)
}

// OpenWithSecrets is like OpenWithKeys, with other secrets than those in the node's directory.
func OpenWithSecrets(
	u objstore.URL, cfg *config.Broker, secrets shared.Secrets,
) (objstore.Store, *objstore.Keyring, error) {
	keys, err := KeysOf(cfg, secrets)
	if err != nil {
		return nil, nil, err
	}
	s, err := OpenAs(u, func() (objstore.Login, error) { return secrets.Login, nil })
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

// ReadKeys returns the keys of the file that the settings name, or else those in the node's
// directory, or nil.
func ReadKeys(cfg *config.Broker) (*objstore.Keyring, error) {
	secrets, err := shared.ReadSecrets(vfs.OS, cfg.MetadataHome())
	if err != nil {
		return nil, err
	}
	return KeysOf(cfg, secrets)
}

// KeysOf is like ReadKeys, with other secrets than those in the node's directory.
func KeysOf(cfg *config.Broker, secrets shared.Secrets) (*objstore.Keyring, error) {
	const setting = shared.KeyFile
	name := cfg.String(setting)
	if name == "" && secrets.Keys == "" {
		return nil, nil
	}
	if name == "" {
		return objstore.ParseKeyring(secrets.Keys)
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
