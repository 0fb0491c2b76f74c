package setting

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/internal/spelling"
	"oncelog/internal/units"
)

// Cleanup lists the settings of a topic that decide how long records stay.
var Cleanup = []string{"cleanup.policy", "retention.bytes", "retention.ms"}

// Convert returns the value of a setting as a number, if it is a duration or a size.
func Convert(key, value string) (string, error) {
	arg := key + "=" + value
	switch _, err := strconv.ParseInt(value, 10, 64); {
	case err == nil:
	case isRetention(key) && value == "unlimited":
		return "-1", nil
	case strings.HasSuffix(key, ".ms"):
		n, err := units.ParseMillis(value)
		if err != nil {
			return "", fmt.Errorf("%.100s: expected a number or a duration such as 7d", arg)
		}
		return strconv.FormatInt(n, 10), nil
	case strings.HasSuffix(key, ".bytes"):
		n, err := units.ParseSize(value)
		if err != nil {
			return "", fmt.Errorf("%.100s: expected a number or a size such as 1GiB", arg)
		}
		return strconv.FormatInt(n, 10), nil
	}
	return value, nil
}

func isRetention(key string) bool {
	key = strings.TrimPrefix(key, "log.")
	return key == "retention.ms" || key == "retention.bytes"
}

// Text returns a value, followed by its meaning in larger units if it has any.
func Text(key, value string) string {
	var words string
	switch n, err := strconv.ParseInt(value, 10, 64); {
	case err != nil:
	case n == math.MaxInt64, n < 0 && isRetention(key):
		words = "unlimited"
	case strings.HasSuffix(key, ".bytes") && n >= 1024:
		words = prose.Bytes(n)
	case strings.HasSuffix(key, ".ms") && n >= 1000:
		words = units.FormatMillis(n)
	}
	if words == "" {
		return cmp.Or(value, `""`)
	}
	return value + " (" + words + ")"
}

// TopicKeys returns the settings of a topic that have an effect.
func TopicKeys() (keys []string) {
	for _, d := range config.TopicDefs() {
		if d.Use == config.Used {
			keys = append(keys, d.Name)
		}
	}
	return append(keys, "disk.budget.exempt") // not among Kafka's keys
}

// UnknownOfTopic returns the error for a key that topics lack, with a suggestion.
func UnknownOfTopic(key string) error {
	hint := spelling.Hint(key, TopicKeys())
	for _, d := range config.TopicDefs() {
		if d.Broker == key {
			hint = ", did you mean " + d.Name + "?"
		}
	}
	return fmt.Errorf("a topic has no setting %.100q%s", key, hint)
}

// MayDelete reports whether a topic may lose records if a setting changes from one value to
// another. A nil value removes the topic's own value.
func MayDelete(key, from string, to *string) bool {
	switch {
	case !slices.Contains(Cleanup, key):
		return false
	case to == nil:
		return true
	case !isRetention(key):
		return AddsCleanup(from, *to)
	}
	before, _ := strconv.ParseInt(from, 10, 64)
	after, _ := strconv.ParseInt(*to, 10, 64)
	return after >= 0 && (before < 0 || after < before)
}

// KeepsLess adds to [MayDelete] the limits of compaction and unclean elections.
func KeepsLess(key, from, to string) bool {
	switch key {
	case "min.compaction.lag.ms", "delete.retention.ms":
		return MayDelete("retention.ms", from, &to)
	case "unclean.leader.election.enable":
		return !strings.EqualFold(from, "true") && strings.EqualFold(to, "true")
	}
	return MayDelete(key, from, &to)
}

// AddsCleanup reports whether a cleanup.policy has a part that another lacks.
func AddsCleanup(from, to string) bool {
	parts := func(policy string) []string {
		return strings.Fields(strings.ReplaceAll(policy, ",", " "))
	}
	return slices.ContainsFunc(parts(to),
		func(part string) bool { return !slices.Contains(parts(from), part) })
}

// DefaultMayDelete is like [MayDelete] for a setting of all nodes, whose present value may differ
// between them.
func DefaultMayDelete(key string, to *string) bool {
	ofTopic, isDefault := strings.CutPrefix(key, "log.")
	return isDefault && slices.Contains(Cleanup, ofTopic) && (to == nil || *to != "-1")
}
