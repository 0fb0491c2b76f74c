package shared

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"oncelog/internal/objstore"
	"oncelog/internal/vfs"
)

const (
	settingsFile = "settings.json"
	secretsFile  = "bucket.json"
	maxFileBytes = 1 << 20
)

// Secrets are those of a cluster's bucket. Each is optional.
type Secrets struct {
	Login objstore.Login `json:"login,omitzero"`
	Keys  string         `json:"keys,omitempty"` // as in the file of KeyFile
}

// ReadSettings returns nil if home has none, or cannot be searched.
func ReadSettings(fsys vfs.FS, home string) (values map[string]string, err error) {
	err = read(fsys, filepath.Join(home, settingsFile), &values)
	if err != nil {
		return nil, fmt.Errorf("%w: remove that file, and the node takes it from its cluster", err)
	}
	for key := range values {
		if CheckKey(key) != nil { // A later release may have set it.
			delete(values, key)
		}
	}
	return values, nil
}

// WriteSettings durably replaces the settings.
func WriteSettings(fsys vfs.FS, home string, values map[string]string) error {
	return write(fsys, filepath.Join(home, settingsFile), values, len(values) == 0, 0o644)
}

// ReadSecrets returns zero Secrets if home has none, or cannot be searched.
func ReadSecrets(fsys vfs.FS, home string) (s Secrets, err error) {
	err = read(fsys, filepath.Join(home, secretsFile), &s)
	if err != nil {
		return Secrets{}, fmt.Errorf("%w: copy that file from another node", err)
	}
	return s, nil
}

// WriteSecrets durably replaces the secrets.
func WriteSecrets(fsys vfs.FS, home string, s Secrets) error {
	return write(fsys, filepath.Join(home, secretsFile), s, s == Secrets{}, 0o600)
}

func read(fsys vfs.FS, name string, v any) error {
	if _, err := fsys.Stat(name); err != nil {
		return nil // The server reports a directory that it cannot read.
	}
	data, err := vfs.ReadFile(fsys, name, maxFileBytes)
	if err == nil && json.Unmarshal(data, v) != nil { // The error may quote a secret.
		return fmt.Errorf("%s is damaged", name)
	}
	return err
}

func write(fsys vfs.FS, name string, v any, isEmpty bool, mode fs.FileMode) error {
	if isEmpty {
		err := fsys.Remove(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return errors.Join(err, fsys.SyncDir(filepath.Dir(name)))
	}
	data, _ := json.MarshalIndent(v, "", "  ") // It has only strings.
	if err := vfs.MakeDir(fsys, filepath.Dir(name)); err != nil {
		return err
	}
	return vfs.WriteFileShared(fsys, name, append(data, '\n'), mode)
}
