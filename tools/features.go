package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const featuresHelp = `Usage: kafka-features --bootstrap-server HOST:PORT COMMAND

Commands:
  describe                       print the features and their levels
  upgrade, downgrade             set features to a higher or a lower level
  disable                        set features to level 0

Options:
  --feature FEATURE...           NAME=LEVEL, or with disable only NAME
  --dry-run                      validate the change, but do not make it
  --unsafe                       allow a downgrade that may lose metadata
` + commonHelp

// metadataReleases names the levels of metadata.version, from firstMetadataLevel on.
const (
	firstMetadataLevel = 7
	metadataReleases   = "3.3-IV3 3.4-IV0 3.5-IV0 3.5-IV1 3.5-IV2 3.6-IV0 3.6-IV1 3.6-IV2 " +
		"3.7-IV0 3.7-IV1 3.7-IV2 3.7-IV3 3.7-IV4 3.8-IV0 3.9-IV0 4.0-IV0 4.0-IV1 4.0-IV2 4.0-IV3 " +
		"4.1-IV0 4.1-IV1 4.2-IV0 4.2-IV1 4.3-IV0 4.4-IV0 4.4-IV1 " + MetadataVersion
)

func runFeatures(ctx context.Context, c *command) error {
	switch action := strings.Join(c.args, ""); action {
	case "describe":
		if err := cmp.Or(c.allowOnly(action, ""), c.connect(kclient.QueryTimeout)); err != nil {
			return err
		}
		return describeFeatures(ctx, c)
	case "upgrade", "downgrade", "disable":
		return updateFeatures(ctx, c, action)
	default:
		return usagef("invalid choice: '%s' (choose from 'describe', 'upgrade', 'downgrade', "+
			"'disable')", action)
	}
}

func describeFeatures(ctx context.Context, c *command) error {
	req := kmsg.NewApiVersionsRequest()
	req.ClientSoftwareName = kclient.SoftwareName
	req.ClientSoftwareVersion = KafkaVersion
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	levels := map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	slices.SortFunc(resp.SupportedFeatures,
		func(a, b kmsg.ApiVersionsResponseSupportedFeature) int {
			return cmp.Compare(a.Name, b.Name)
		})
	epoch := "-"
	if resp.FinalizedFeaturesEpoch >= 0 {
		epoch = fmt.Sprint(resp.FinalizedFeaturesEpoch)
	}
	for _, f := range resp.SupportedFeatures {
		c.printf("Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  "+
			"FinalizedVersionLevel: %-15s  Epoch: %s\n", f.Name, levelText(f.Name, f.MinVersion),
			levelText(f.Name, f.MaxVersion), levelText(f.Name, levels[f.Name]), epoch)
	}
	return kclient.CodeError(resp.ErrorCode, nil)
}

func levelText(feature string, level int16) string {
	releases := strings.Fields(metadataReleases)
	i := int(level) - firstMetadataLevel
	switch {
	case feature != "metadata.version":
		return fmt.Sprint(level)
	case i < 0 || i >= len(releases):
		return fmt.Sprint("UNKNOWN ", level)
	}
	return releases[i]
}

// featureLevels returns the levels that the options ask for.
func featureLevels(c *command, action string) (map[string]int16, error) {
	levels := map[string]int16{}
	for _, feature := range c.values("feature") {
		name, text, ok := strings.Cut(feature, "=")
		if action == "disable" {
			name = feature
			text = "0"
		} else if !ok {
			return nil, failf("Can't parse feature=level string %s: equals sign not found.",
				feature)
		}
		level, err := strconv.ParseInt(strings.TrimSpace(text), 10, 16)
		if err != nil {
			return nil,
				failf("Can't parse feature=level string %s: unable to parse %s as a short.",
					feature, text)
		}
		name = strings.TrimSpace(name)
		if _, twice := levels[name]; twice {
			return nil, failf("Feature %s was specified more than once.", name)
		}
		levels[name] = int16(level)
	}
	if len(levels) == 0 {
		return nil, failf("You must specify at least one feature to %s", action)
	}
	return levels, nil
}

func updateFeatures(ctx context.Context, c *command, action string) error {
	const (
		upgrade         = 1
		safeDowngrade   = 2
		unsafeDowngrade = 3
	)
	kind := int8(safeDowngrade)
	allowed := "feature dry-run unsafe"
	if action == "upgrade" {
		kind = upgrade
		allowed = "feature dry-run"
	} else if c.has("unsafe") {
		kind = unsafeDowngrade
	}
	levels, err := featureLevels(c, action)
	if err := cmp.Or(err, c.allowOnly(action, allowed),
		c.connect(kclient.ChangeTimeout)); err != nil {
		return err
	}
	req := kmsg.NewUpdateFeaturesRequest()
	req.ValidateOnly = c.has("dry-run")
	for _, name := range sortedKeys(levels) {
		req.FeatureUpdates = append(req.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{
			Feature: name, MaxVersionLevel: levels[name], UpgradeType: kind,
		})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	refusals := map[string]error{}
	failures := 0
	for _, r := range resp.Results { // before version 2
		refusals[r.Feature] = kclient.CodeError(r.ErrorCode, r.ErrorMessage)
	}
	was := "was"
	could := "Could"
	if req.ValidateOnly {
		was = "can be"
		could = "Can"
	}
	for _, name := range sortedKeys(levels) {
		to := fmt.Sprint(" to ", levels[name])
		if action == "disable" {
			to = ""
		}
		if err := cmp.Or(kclient.CodeError(resp.ErrorCode, resp.ErrorMessage),
			refusals[name]); err != nil {
			c.printf("%s not %s %s%s. %v\n", could, action, name, to, err)
			failures++
		} else {
			c.printf("%s %s %sd%s.\n", name, was, action, to)
		}
	}
	if failures > 0 {
		return failf("%d out of %d operation(s) failed.", failures, len(levels))
	}
	return nil
}
