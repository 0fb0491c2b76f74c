package survey

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// Limits bound the age of a partition's records and its size. -1 is no limit.
type Limits struct {
	Millis int64 `json:"ms"`
	Bytes  int64 `json:"bytes"`
}

// A Cleanup says which records a topic keeps, and where.
type Cleanup struct {
	Retention Limits `json:"retention"` // none unless cleanup.policy has delete
	Compacted bool   `json:"compacted"`
	Tier      *Tier  `json:"tier,omitempty"` // nil unless the topic is tiered
}

// A Tier is the part of a topic in the bucket.
type Tier struct {
	Bytes   int64  `json:"bytes"` // -1 if unknown; needs DESCRIBE on the cluster
	Local   Limits `json:"localRetention"`
	Copying bool   `json:"copying"` // false with remote.log.copy.disable
}

var cleanupSettings = []string{
	"cleanup.policy", "retention.ms", "retention.bytes", "remote.storage.enable",
	"remote.log.copy.disable", "local.retention.ms", "local.retention.bytes",
}

// AddCleanups sets the Cleanup of the topics whose settings the caller may read. It sends one
// request for all topics, and a second if any is tiered.
func AddCleanups(ctx context.Context, c Cluster, topics []Topic) error {
	if len(topics) == 0 {
		return nil
	}
	req := &kmsg.DescribeConfigsRequest{Version: 4}
	for _, t := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Name,
			ConfigNames: cleanupSettings,
		})
	}
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return err
	}
	cleanups := map[string]*Cleanup{}
	tiers := map[string]*Tier{}
	for _, row := range resp.Resources {
		if row.ErrorCode != 0 {
			continue
		}
		cleanup := cleanupOf(row.Configs)
		cleanups[row.ResourceName] = cleanup
		if cleanup.Tier != nil {
			tiers[row.ResourceName] = cleanup.Tier
		}
	}
	for i := range topics {
		topics[i].Cleanup = cleanups[topics[i].Name]
	}
	measureTiers(ctx, c, tiers)
	return nil
}

func measureTiers(ctx context.Context, c Cluster, tiers map[string]*Tier) {
	if len(tiers) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, NodeTimeout)
	defer cancel()
	b, err := Report[report.BucketStatus](ctx, c, AnyNode, report.KindBucket, "")
	if err != nil {
		return // The sizes stay unknown.
	}
	for name, tier := range tiers {
		tier.Bytes = b.TierSizes[name]
	}
}

func cleanupOf(configs []kmsg.DescribeConfigsResponseResourceConfig) *Cleanup {
	values := map[string]string{}
	for _, e := range configs {
		values[e.Name] = strings.TrimSpace(textOf(e.Value))
	}
	isOn := func(name string) bool { return strings.EqualFold(values[name], "true") }
	limit := func(name string) int64 {
		n, err := strconv.ParseInt(values[name], 10, 64)
		if err != nil {
			return -1
		}
		return max(n, -1)
	}
	policies := strings.Fields(strings.ReplaceAll(values["cleanup.policy"], ",", " "))
	c := &Cleanup{Retention: Limits{-1, -1}, Compacted: slices.Contains(policies, "compact")}
	if slices.Contains(policies, "delete") {
		c.Retention = Limits{limit("retention.ms"), limit("retention.bytes")}
	}
	if isOn("remote.storage.enable") {
		c.Tier = &Tier{Bytes: -1, Copying: !isOn("remote.log.copy.disable"), Local: Limits{
			tighter(limit("local.retention.ms"), c.Retention.Millis),
			tighter(limit("local.retention.bytes"), c.Retention.Bytes),
		}}
	}
	return c
}

// tighter returns the lower of two limits, where -1 is no limit.
func tighter(a, b int64) int64 {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}
