package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/shared"
)

// sharedSettings are the settings for all nodes that take effect at a start. Kafka has no such
// layer. One record replaces all of them. The map is immutable.
type sharedSettings map[string]string

func (s sharedSettings) encode(w *writer) {
	data, _ := json.Marshal(s) // It has only strings.
	w.plain(keySettings, func() { w.Text(string(data)) })
}

// SharedSettings returns the settings that every node applies at its start.
func (im *Image) SharedSettings() map[string]string { return im.settings }

// WithSharedSettings returns the image with other settings, for a restore.
func (im *Image) WithSharedSettings(values map[string]string) *Image {
	next := *im
	next.settings = values
	return &next
}

// A SettingsChange replaces the shared settings Base by Next. The nodes have tried Next.
type SettingsChange struct {
	Base map[string]string `json:"base"`
	Next map[string]string `json:"next"`
}

// ChangeSettings commits a change. Repeating it has no further effect.
func (c *Controller) ChangeSettings(ctx context.Context, change SettingsChange) error {
	return c.proposeOrReject(ctx, func(d *decider) ([]record, error) {
		return d.changeSettings(change)
	})
}

func (d *decider) changeSettings(change SettingsChange) ([]record, error) {
	old := d.im.SharedSettings()
	if maps.Equal(old, change.Next) {
		return nil, nil
	}
	if !maps.Equal(old, change.Base) {
		return nil, reject(kerr.InvalidRequest, "The settings have changed meanwhile: try again.")
	}
	for key, value := range change.Next {
		if before, had := old[key]; had && before == value {
			continue
		}
		if err := shared.Check(key, value); err != nil {
			return nil, reject(kerr.InvalidRequest, "%v", err)
		}
	}
	records, err := d.requireSecurityLevel()
	return append(records, sharedSettings(change.Next)), err
}

// NodeIDs returns the brokers and the other members of the quorum, sorted.
func (c *Controller) NodeIDs() (ids []int32) {
	im := c.Image()
	for _, n := range c.Quorum().Nodes {
		ids = union(ids, []int32{n.ID})
	}
	for _, b := range im.brokers {
		ids = union(ids, []int32{b.ID})
	}
	slices.Sort(ids)
	return ids
}
