package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"oncelog/internal/kubernetes"
	"oncelog/internal/vfs"
)

const recordKey = "record" // in the secret of a Keeper

// A Keeper stores pod 0's Applied on its volume, and a copy in a secret. It is immutable.
//
// The volume's record prevails, because it goes back in time with the cluster. A volume that has
// joined or was restored has none. It learns from the copy only which passwords were set, so that
// it sets none again that an operator has replaced.
type Keeper struct {
	File   string
	API    *kubernetes.Client
	Secret string
}

// decodeRecord returns the zero value for invalid data, so that the declaration is applied again.
func decodeRecord(data []byte) (a Applied) {
	if json.Unmarshal(data, &a) != nil {
		return Applied{}
	}
	return a
}

// BeginRecord gives the volume of a new and empty cluster its record.
func BeginRecord(file string) error { return vfs.WriteFileAtomic(vfs.OS, file, []byte("{}")) }

// Read returns the record, and renews its copy. If only that fails, it returns both.
func (k Keeper) Read(ctx context.Context) (Applied, error) {
	data, err := os.ReadFile(k.File)
	if errors.Is(err, fs.ErrNotExist) {
		return k.inherit(ctx)
	}
	if err != nil {
		return Applied{}, err
	}
	return decodeRecord(data), k.publish(ctx, data)
}

func (k Keeper) inherit(ctx context.Context) (Applied, error) {
	values, err := FillSecret(ctx, k.API, k.Secret, nil, nil)
	if err != nil && !errors.Is(err, kubernetes.ErrNotFound) {
		return Applied{}, fmt.Errorf("the record of the earlier declarations: %w", err)
	}
	copied := decodeRecord(values[recordKey])
	_, hasMetrics := copied.Runs[metricsRun]
	a := Applied{
		Salt: copied.Salt, Passwords: copied.Passwords, SuperUsers: copied.SuperUsers,
		Metrics: copied.Metrics || hasMetrics,
	}
	return a, k.Write(ctx, a)
}

// Write replaces the record and its copy.
func (k Keeper) Write(ctx context.Context, a Applied) error {
	data, _ := json.Marshal(a) // Every field can be encoded.
	if err := vfs.WriteFileAtomic(vfs.OS, k.File, data); err != nil {
		return err
	}
	return k.publish(ctx, data)
}

// publish does nothing while somebody has deleted the secret.
func (k Keeper) publish(ctx context.Context, data []byte) error {
	_, err := FillSecret(ctx, k.API, k.Secret, nil, Values{recordKey: data})
	if err != nil && !errors.Is(err, kubernetes.ErrNotFound) {
		return fmt.Errorf("the copy of the declaration's record: %w", err)
	}
	return nil
}
