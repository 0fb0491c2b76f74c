package pod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"oncelog/internal/kubernetes"
	"oncelog/internal/vfs"
)

const recordKey = "record" // in the secret of a Keeper

// A Keeper stores pod 0's Applied on its volume, and a copy in a secret. Without the copy, a new or
// older volume would set passwords again that an operator has replaced. It is owned by one
// goroutine.
type Keeper struct {
	File    string
	API     *kubernetes.Client
	Secret  string
	Cluster string // A copy from another cluster does not count.

	serial    int64 // of the newest record that is known
	published int64 // the serial of the copy
	compared  bool  // the file is not older than the copy
}

// A keptRecord is the content of the file and of its copy.
type keptRecord struct {
	Applied
	Cluster string `json:"cluster,omitempty"`
	Serial  int64  `json:"serial,omitempty"` // rises with each write
}

// decodeRecord returns the zero value for invalid data, so that the declaration is applied again.
func decodeRecord(data []byte) (r keptRecord) {
	if json.Unmarshal(data, &r) != nil {
		return keptRecord{}
	}
	return r
}

func (k *Keeper) readFile() keptRecord {
	data, _ := os.ReadFile(k.File) // A new volume has none.
	r := decodeRecord(data)
	k.serial = max(k.serial, r.Serial)
	return r
}

// Local returns the volume's record, without a request to Kubernetes.
func (k *Keeper) Local() Applied { return k.readFile().Applied }

// Read returns the newer of the two records, and brings the other up to date.
func (k *Keeper) Read(ctx context.Context) (Applied, error) {
	r := k.readFile()
	if !k.compared {
		values, err := FillSecret(ctx, k.API, k.Secret, nil, nil)
		if err != nil && !errors.Is(err, kubernetes.ErrNotFound) {
			return Applied{}, fmt.Errorf("the record of the earlier declarations: %w", err)
		}
		if copied := decodeRecord(values[recordKey]); copied.Cluster == k.Cluster {
			k.published = copied.Serial
		}
		if k.published > r.Serial {
			if err := vfs.WriteFileAtomic(vfs.OS, k.File, values[recordKey]); err != nil {
				return Applied{}, err
			}
			r = k.readFile()
		}
		k.compared = true
	}
	return r.Applied, k.publish(ctx, r)
}

// Write replaces both records.
func (k *Keeper) Write(ctx context.Context, a Applied) error {
	k.serial++
	r := keptRecord{a, k.Cluster, k.serial}
	data, _ := json.Marshal(r) // Every field can be encoded.
	if err := vfs.WriteFileAtomic(vfs.OS, k.File, data); err != nil {
		return err
	}
	return k.publish(ctx, r)
}

// publish tries again at the next call if somebody has deleted the secret.
func (k *Keeper) publish(ctx context.Context, r keptRecord) error {
	if r.Serial <= k.published {
		return nil
	}
	data, _ := json.Marshal(r) // Every field can be encoded.
	_, err := FillSecret(ctx, k.API, k.Secret, nil, Values{recordKey: data})
	switch {
	case err == nil:
		k.published = r.Serial
	case !errors.Is(err, kubernetes.ErrNotFound):
		return fmt.Errorf("the record of this declaration: %w", err)
	}
	return nil
}
