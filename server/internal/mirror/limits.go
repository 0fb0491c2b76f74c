package mirror

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Limits are the settings by which a topic removes records. These pure functions compare them.

const (
	policySetting    = "cleanup.policy"
	lagSetting       = "min.compaction.lag.ms"
	tombstoneSetting = "delete.retention.ms"
	centuryMillis    = "3153600000000"
)

// keepingDefaults are the settings of topics by which a node's default can delete records.
var keepingDefaults = []string{
	"cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms", "retention.bytes",
	"retention.ms",
}

// effective returns a topic's values of keepingDefaults.
func effective(settings, defaults map[string]string) map[string]string {
	values := maps.Clone(defaults)
	maps.Copy(values, settings)
	return values
}

// keepingMore returns a value of a default that keeps all that either of two values keeps.
func keepingMore(name, a, b string) string {
	switch name {
	case cleanerSetting:
		return min(a, b) // "false" comes first.
	case "cleanup.policy":
		policies := func(list string) []string {
			return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
		}
		return strings.Join(slices.DeleteFunc(policies(a),
			func(policy string) bool { return !slices.Contains(policies(b), policy) }), ",")
	}
	x, _ := strconv.ParseInt(a, 10, 64) // Another text counts as 0.
	y, _ := strconv.ParseInt(b, 10, 64)
	if x < 0 || y >= 0 && x >= y {
		return a
	}
	return b
}

// keepsLess reports whether the value a of a default removes records that b keeps.
func keepsLess(name, a, b string) bool { return keepingMore(name, a, b) != keepingMore(name, a, a) }

func compacts(values map[string]string) bool {
	return keepingMore(policySetting, values[policySetting], "compact") != ""
}

// compactsMore reports whether the effective settings a remove records that b keep.
func compactsMore(a, b map[string]string) bool {
	return compacts(a) && (!compacts(b) || keepsLess(lagSetting, a[lagSetting], b[lagSetting]))
}

// purgesEarlier reports whether the effective settings a remove tombstones before b do.
func purgesEarlier(a, b map[string]string) bool {
	return compacts(a) && compacts(b) &&
		keepsLess(tombstoneSetting, a[tombstoneSetting], b[tombstoneSetting])
}

// retentionLimit returns the effective value of retention.ms or retention.bytes.
func retentionLimit(values map[string]string, name string) string {
	if keepingMore(policySetting, values[policySetting], "delete") == "" {
		return "-1"
	}
	return values[name]
}

// earlierLimits returns the settings with which the effective settings of the source would remove
// no more than the mirror's own.
func earlierLimits(source, own map[string]string) map[string]string {
	limits := map[string]string{}
	for _, name := range []string{"retention.bytes", "retention.ms"} {
		limit := retentionLimit(own, name)
		if keepsLess(name, retentionLimit(source, name), limit) {
			limits[name] = limit
		}
	}
	if purgesEarlier(source, own) {
		limits[tombstoneSetting] = own[tombstoneSetting]
	}
	if compactsMore(source, own) {
		limits[lagSetting] = centuryMillis
		if compacts(own) {
			limits[lagSetting] = own[lagSetting]
		}
		limits["max.compaction.lag.ms"] = strconv.FormatInt(math.MaxInt64, 10)
	}
	return limits
}

// keepingAll returns settings with limits that remove nothing.
func keepingAll(values map[string]string) map[string]string {
	none := map[string]string{policySetting: ""}
	return effective(earlierLimits(values, none), values)
}

// keepingBoth returns the source's settings, changed to keep all that the mirror's own keep.
func keepingBoth(source, own, defaults map[string]string) map[string]string {
	result := maps.Clone(source)
	theirs := effective(source, defaults)
	ours := effective(own, defaults)
	for _, name := range keepingDefaults {
		if keepsLess(name, theirs[name], ours[name]) &&
			(name != tombstoneSetting || purgesEarlier(theirs, ours)) {
			result[name] = keepingMore(name, theirs[name], ours[name])
		}
	}
	return result
}
