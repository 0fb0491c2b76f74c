package setup

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
)

// A joining node's own settings take precedence over those that the cluster's nodes have in their
// files. With a shorter retention, that node would delete records of the partitions that it leads.

// retentionKeys decide what a node deletes. The first three are one setting in several units.
var retentionKeys = []string{
	"log.retention.ms", "log.retention.minutes", "log.retention.hours", "log.retention.bytes",
	"log.cleanup.policy", "log.cleaner.delete.retention.ms", "log.cleaner.min.compaction.lag.ms",
	"offsets.retention.minutes",
}

// checkRetention returns an error if the member n would keep less than the cluster of l.
func (n *Node) checkRetention(l *layout) error {
	member, err := n.reloadOpen()
	if err != nil {
		return err
	}
	var lines []string
	for _, key := range retentionKeys {
		for _, values := range []map[string]string{l.Settings, l.shared} {
			if value, set := values[key]; set {
				lines = append(lines, key+"="+value)
			}
		}
	}
	cluster, _, err := config.Load(config.LoadOptions{Set: lines})
	if err != nil {
		return err
	}
	theirs := retentionOf(cluster)
	for i, own := range retentionOf(member.Config) {
		if own.keepsLess(theirs[i].value) {
			return fmt.Errorf("this machine's settings give %s the value %s, and the cluster's "+
				"%s, so it would delete what the others keep: remove that setting here", own.name,
				own.value, theirs[i].value)
		}
	}
	return nil
}

// yieldRetention removes the retention that a member has copied at its join, if its own settings
// have a longer one. A copy in a finer unit would otherwise take precedence. A shorter one must not
// take effect by an upgrade.
func yieldRetention(copied map[string]string, own *config.Broker) {
	keys := retentionKeys[:3]
	var lines []string
	for _, key := range keys {
		if value, found := copied[key]; found {
			lines = append(lines, key+"="+value)
		}
	}
	if lines == nil || !slices.ContainsFunc(keys, own.IsGiven) {
		return
	}
	cluster, _, err := config.Load(config.LoadOptions{Set: lines})
	if err == nil && retentionOf(cluster)[0].keepsLess(retentionOf(own)[0].value) {
		maps.DeleteFunc(copied, func(key, _ string) bool { return slices.Contains(keys, key) })
	}
}

// A limit is the effective value of a setting that deletes.
type limit struct{ name, value string }

func retentionOf(cfg *config.Broker) (limits []limit) {
	for _, name := range []string{
		"retention.ms", "retention.bytes", "cleanup.policy", "delete.retention.ms",
		"min.compaction.lag.ms",
	} {
		e, _ := cfg.DescribeTopic(name, nil) // Each is a setting of topics.
		limits = append(limits, limit{name, e.Value})
	}
	const offsets = "offsets.retention.minutes"
	return append(limits, limit{offsets, cfg.String(offsets)})
}

func (l limit) keepsLess(other string) bool {
	if l.name == "cleanup.policy" {
		return slices.ContainsFunc([]string{"compact", "delete"}, func(policy string) bool {
			return strings.Contains(l.value, policy) && !strings.Contains(other, policy)
		})
	}
	amount := func(text string) int64 {
		n, _ := strconv.ParseInt(text, 10, 64) // The settings are checked.
		if n < 0 {
			return math.MaxInt64
		}
		return n
	}
	return amount(l.value) < amount(other)
}
