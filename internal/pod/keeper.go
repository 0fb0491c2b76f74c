package pod

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	"oncelog/internal/kubernetes"
	"oncelog/internal/vfs"
)

const recordKey = "record" // in the secret of a Keeper

// A Keeper stores pod 0's Applied on its volume and in a secret. It is owned by one goroutine, and
// lasts for one run of the broker.
//
// Either copy may be lost or old, so the newer one counts. The cluster may have gone back in time
// too, as in a restore. So it has the serial of the last record that it has got, and the later
// parts of a record are applied again.
type Keeper struct {
	File        string
	API         *kubernetes.Client
	Secret      string
	ReadSerial  func(context.Context) (int64, error)
	WriteSerial func(context.Context, int64) error
	ReadMark    func(context.Context) (string, error)
	WriteMark   func(context.Context, string) error
	ClusterID   func(context.Context) (string, error)
	// Restores means that a cluster with another id may come from a backup.
	Restores bool
	// HasFounded means that this process has founded the cluster, empty.
	HasFounded bool
	// Installation is the UID of the StatefulSet.
	Installation string

	code       string // see Mark.Code
	awaitsCode bool
	last       keptRecord
	compared   bool // last has only what the cluster has
}

// A keptRecord is the content of the file and of the secret.
type keptRecord struct {
	Applied
	Serial int64            `json:"serial,omitempty"` // rises with each write
	Since  map[string]int64 `json:"since,omitempty"`  // the first serial of each of the parts
	// Given has the last serials that the cluster may have got. Any other is of another record.
	Given   []int64 `json:"given,omitempty"`
	Cluster string  `json:"cluster,omitempty"` // the id of the last one that it was compared with
	Awaited int64   `json:"awaited,omitempty"` // see AwaitedKey
	// Founded means that pod 0 has founded the cluster, which has not reached Awaited yet.
	Founded bool `json:"founded,omitempty"`

	Installation string `json:"installation,omitempty"` // of that cluster
}

const maxGiven = 1000

const (
	releasePart  = "release"
	passwordPart = "password "
	runPart      = "run "
)

// parts returns the names of what a record says that the cluster has.
func (a Applied) parts() (names []string) {
	if a.Digest != "" {
		names = append(names, releasePart)
	}
	for variable := range a.Passwords {
		names = append(names, passwordPart+variable)
	}
	for id := range a.Runs {
		names = append(names, runPart+id)
	}
	return names
}

// with returns the next record. A part that changes must be missing from a record in between.
func (r keptRecord) with(a Applied, now time.Time) keptRecord {
	next := r
	next.Applied = a.clone()
	next.Serial = max(r.Serial+1, now.UnixMilli())
	next.Since = map[string]int64{}
	for _, part := range a.parts() {
		since, had := r.Since[part]
		if !had {
			since = next.Serial
		}
		next.Since[part] = since
	}
	return next
}

// upTo returns the parts of a record that a cluster with a serial has.
func (r keptRecord) upTo(serial int64) Applied {
	a := r.clone()
	_, hasMetrics := a.Runs[metricsRun]
	if r.Since[releasePart] > serial {
		a.Release = ""
		a.Digest = ""
		a.Metrics = a.Metrics || hasMetrics
	}
	for variable, hash := range r.Passwords {
		if r.Since[passwordPart+variable] > serial {
			a.Later = append(a.Later, hash)
			delete(a.Passwords, variable)
		}
	}
	slices.SortFunc(a.Later, bytes.Compare)
	maps.DeleteFunc(a.Runs,
		func(id string, _ []Setting) bool { return r.Since[runPart+id] > serial })
	return a
}

// forCluster returns what a record says about a cluster with a serial. continues means that a
// cluster with another id takes the place of the last one, and is no new installation.
func (r *keptRecord) forCluster(id string, serial int64, continues bool) Applied {
	a := r.upTo(serial)
	isBehind := len(r.Given) > 0 && serial != r.Given[len(r.Given)-1]
	isNew := serial == 0 && !continues && id != r.Cluster
	switch {
	case isNew:
		a.Later = nil
		a.Earlier = nil
		a.Granted = nil
		a.Returning = nil
		a.Versions = nil
		a.Removed = nil
		a.Replaced = nil
		a.Lost = false
		a.Resumed = false
		r.Given = nil
	// A client may have removed the setting, or the backup may be older than all declarations.
	case serial == 0 && (len(r.Given) > 0 || id != r.Cluster):
		a.Lost = true
		a.Resumed = id == r.Cluster
	case serial != 0 && !slices.Contains(r.Given, serial):
		a = r.upTo(0) // The record is lost, old, or another cluster's.
		a.Lost = true
		a.Resumed = false
		r.Serial = max(r.Serial, serial)
		r.give(serial)
	}
	if isNew || a.Lost {
		a.Denied = nil
	}
	a.WentBack = !isNew && (a.WentBack || isBehind)
	a.Withheld = !isNew && (a.Withheld || a.Lost || len(a.parts()) < len(r.parts()))
	r.Cluster = id
	return a
}

func (r *keptRecord) give(serial int64) {
	r.Given = append(slices.Clip(r.Given[max(len(r.Given)+1-maxGiven, 0):]), serial)
}

func (a Applied) clone() Applied {
	a.Earlier = slices.Clone(a.Earlier)
	a.Later = slices.Clone(a.Later)
	a.Passwords = maps.Clone(a.Passwords)
	a.Runs = maps.Clone(a.Runs)
	a.Versions = maps.Clone(a.Versions)
	return a
}

// decodeRecord returns the zero value for invalid data.
func decodeRecord(data []byte) (r keptRecord) {
	if json.Unmarshal(data, &r) != nil {
		return keptRecord{}
	}
	return r
}

// HasHadCluster reports whether the secret of a Keeper has a record. A pod that restores writes one
// when its cluster first runs.
func HasHadCluster(ctx context.Context, api *kubernetes.Client, secret string) (bool, error) {
	values, err := FillSecret(ctx, api, secret, nil, nil)
	if errors.Is(err, kubernetes.ErrNotFound) {
		return false, nil
	}
	return len(values[recordKey]) > 0, err
}

// Read returns the record, and renews the secret. With an error, it returns the record that it
// knows, which must not be acted on.
func (k *Keeper) Read(ctx context.Context) (Applied, error) {
	if k.compared {
		k.last.Installation = k.Installation // A StatefulSet may be replaced without its pods.
		return k.last.clone(), k.publish(ctx)
	}
	data, _ := os.ReadFile(k.File) // A new volume has none.
	k.last = decodeRecord(data)
	values, err := FillSecret(ctx, k.API, k.Secret, nil, nil)
	if err != nil && !errors.Is(err, kubernetes.ErrNotFound) {
		return k.last.Applied, fmt.Errorf("the record of the earlier declarations: %w", err)
	}
	if copied := decodeRecord(values[recordKey]); copied.Serial > k.last.Serial {
		k.last = copied
	}
	serial, err := k.ReadSerial(ctx)
	if err != nil {
		return Applied{}, err
	}
	id, err := k.ClusterID(ctx)
	if err != nil {
		return Applied{}, err
	}
	// An installation that has lost its volumes founds a cluster without anyone's decision.
	hadAccess := len(k.last.Passwords)+len(k.last.Earlier)+len(k.last.Granted) > 0
	continues := k.Restores || hadAccess && k.last.Installation == k.Installation
	k.last.Installation = k.Installation
	if k.last.Serial == 0 && serial == 0 && !k.Restores {
		k.last.Cluster = id
		k.compared = true
		return k.last.clone(), nil
	}
	if id != k.last.Cluster {
		k.last.Founded = k.HasFounded
	}
	a := k.last.forCluster(id, serial, continues)
	return a, k.Write(ctx, a)
}

// Write replaces the record with one that has no new part.
func (k *Keeper) Write(ctx context.Context, a Applied) error {
	return k.store(ctx, k.last.with(a, time.Now()))
}

// Intend is like Write for the record of an attempt that is about to begin. After an error the
// attempt does not begin, so Intend tries to store the record without it.
func (k *Keeper) Intend(ctx context.Context, with, without Applied) error {
	err := k.Write(ctx, with)
	if err != nil {
		_ = k.Write(ctx, without) // Its file is the newer copy, even if the secret fails again.
	}
	return err
}

func (k *Keeper) store(ctx context.Context, next keptRecord) error {
	k.compared = false
	data, _ := json.Marshal(next) // Every field can be encoded.
	if err := vfs.WriteFileAtomic(vfs.OS, k.File, data); err != nil {
		return err
	}
	k.last = next
	err := k.publish(ctx)
	k.compared = err == nil
	return err
}

// Commit replaces the record after the cluster has got its new parts. The commit point is the
// change of the cluster's serial.
func (k *Keeper) Commit(ctx context.Context, a Applied) error {
	next := k.last.with(a, time.Now())
	next.give(next.Serial)
	err := k.store(ctx, next)
	if err == nil {
		err = k.WriteSerial(ctx, k.last.Serial)
	}
	k.compared = err == nil
	return err
}

// publish does nothing while somebody has deleted the secret.
func (k *Keeper) publish(ctx context.Context) error {
	if k.last.Serial == 0 {
		return nil
	}
	data, _ := json.Marshal(k.last) // Every field can be encoded.
	_, err := FillSecret(ctx, k.API, k.Secret, nil,
		Values{recordKey: data, AwaitedKey: strconv.AppendInt(nil, k.last.Awaited, 10)})
	if err != nil && !errors.Is(err, kubernetes.ErrNotFound) {
		return fmt.Errorf("the copy of the declaration's record: %w", err)
	}
	return nil
}
