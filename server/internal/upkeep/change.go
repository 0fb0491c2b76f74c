package upkeep

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/internal/objstore"
	"oncelog/internal/shared"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
)

func auditChange(c report.SettingsChange) control.Audit {
	return control.Audit{Details: []any{
		"set", slices.Sorted(maps.Keys(c.Set)), "unset", c.Unset, "dryRun", c.DryRun,
	}}
}

// Change serves report.OpSettings.
func (s *Service) Change(
	ctx context.Context, _ *network.Request, c report.SettingsChange,
) (control.None, error) {
	if _, sets := c.Set[shared.BucketURL]; sets {
		return control.None{}, refusef(`A bucket must be tested first: run "oncelog backup setup".`)
	}
	return control.None{}, s.change(ctx, c)
}

func (s *Service) change(ctx context.Context, c report.SettingsChange) error {
	if err := s.o.Node.Barrier(ctx); err != nil {
		return refusef("The cluster has no controller: a majority of its voters must be running.")
	}
	base := s.o.Node.Image().SharedSettings()
	next := map[string]string{}
	maps.Copy(next, base)
	for _, key := range c.Unset {
		delete(next, key)
	}
	for _, key := range slices.Sorted(maps.Keys(c.Set)) {
		if err := shared.Check(key, c.Set[key]); err != nil {
			return refusef("%v", err)
		}
		next[key] = c.Set[key]
	}
	trying, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	for _, reply := range control.ToBrokers[control.None](trying, s.o.Control, s.nodeIDs(), tryNode,
		next) {
		// A node that is down checks the settings at its start.
		if reply.Err != nil && !errors.Is(reply.Err, kerr.BrokerNotAvailable) {
			return refusef("Nothing has changed, because node %d refuses that: %s", reply.Broker,
				textOf(reply.Err))
		}
	}
	if c.DryRun {
		return nil
	}
	_, err := control.ToController[control.None](ctx, s.o.Control, commitSettings,
		cluster.SettingsChange{Base: base, Next: next})
	return err
}

// try returns why this node must not start with some shared settings.
func (s *Service) try(_ context.Context, values map[string]string) (control.None, error) {
	if s.o.Process == nil {
		return control.None{}, errEmbedded
	}
	for key := range values {
		if err := shared.CheckKey(key); err != nil {
			return control.None{}, refusef("%v", err)
		}
	}
	next, err := s.o.Process.Load(values)
	if err != nil && s.lacksOnlyBucket(values) {
		return control.None{}, refusef(`tiered storage needs the bucket: run "oncelog config `+
			`unset %s %s"`, shared.BucketURL, shared.Tiering)
	}
	if err != nil {
		return control.None{}, refusef("%v", err)
	}
	url := values[shared.BucketURL]
	if url != s.o.Node.Image().SharedSettings()[shared.BucketURL] && url != "" &&
		url != next.String(shared.BucketURL) {
		return control.None{}, refusef("its command line sets %s, or its settings turn it off",
			shared.BucketURL)
	}
	now := s.o.Static
	losesBucket := now.Bool(shared.Tiering) && !next.Bool(shared.Tiering) ||
		url == "" && leavesBucket(now.String(shared.BucketURL), next.String(shared.BucketURL))
	tiered, copying := tieredTopics(s.o.Node.Image())
	if tiered > 0 && losesBucket {
		return control.None{}, refusef("it would lack the bucket, which tiered topics need")
	}
	// A topic may have been tiered since "backup setup" has compared the buckets.
	pending := url != "" && url == s.o.Node.Image().SharedSettings()[shared.BucketURL]
	if pending && copying > 0 && leavesBucket(now.String(shared.BucketURL), url) {
		return control.None{}, refusef(`it would leave the bucket of its tiered topics: run `+
			`"oncelog backup setup" with %s again`, now.String(shared.BucketURL))
	}
	return control.None{}, nil
}

// leavesBucket reports whether a node would have no bucket, or that of its own file instead.
func leavesBucket(now, next string) bool {
	from, fromErr := objstore.ParseURL(now)
	to, toErr := objstore.ParseURL(next)
	return now != "" && fromErr == nil && (toErr != nil || !from.Same(to))
}

// lacksOnlyBucket reports whether some settings drop the cluster's bucket, and would be valid
// without tiered storage.
func (s *Service) lacksOnlyBucket(values map[string]string) bool {
	if values[shared.BucketURL] != "" || s.o.Node.Image().SharedSettings()[shared.BucketURL] == "" {
		return false
	}
	values = maps.Clone(values)
	delete(values, shared.Tiering)
	_, err := s.o.Process.Load(values)
	return err == nil
}

// tieredTopics counts the topics that have or may get records in the bucket, and those of them that
// still copy.
func tieredTopics(im *cluster.Image) (tiered, copying int) {
	for t := range im.Topics() {
		settings := im.Config(kmsg.ConfigResourceTypeTopic, t.Name)
		isOn := func(key string) bool {
			return strings.EqualFold(strings.TrimSpace(settings[key]), "true")
		}
		if isOn("remote.storage.enable") {
			tiered++
		}
		if isOn("remote.storage.enable") && !isOn("remote.log.copy.disable") {
			copying++
		}
	}
	return tiered, copying
}

func (s *Service) commit(
	ctx context.Context, _ *network.Request, c cluster.SettingsChange,
) (control.None, error) {
	return control.None{}, s.o.Node.Metadata.Load().ChangeSettings(ctx, c)
}
