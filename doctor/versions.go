package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// oldestUsual has the versions of Kafka 2.1, the oldest release whose clients Kafka 4 supports.
var oldestUsual = map[string]int16{"Produce": 7, "Fetch": 10}

func judgeVersions(v reporter, nodes []Node) {
	var each []string
	byRelease := map[string][]string{}
	for _, n := range nodes {
		byRelease[n.Version] = append(byRelease[n.Version], fmt.Sprint("node ", n.Node))
	}
	for _, release := range slices.Sorted(maps.Keys(byRelease)) {
		each = append(each, release+" on "+prose.Abridge(byRelease[release]))
	}
	if len(each) > 1 {
		v.add(Warning, "The releases differ: "+strings.Join(each, "; ")+".",
			"Install the same release everywhere, and run oncelog cluster restart. New features "+
				"wait for the last node.")
	} else if len(nodes) > 0 {
		v.ok("The release is " + nodes[0].Version + ".")
	}
}

func judgeFeatures(v reporter, features []Feature) {
	var low, flags []string
	for _, f := range features {
		if f.Level < f.Max && f.Name != "kraft.version" { // a static quorum is a choice
			low = append(low, fmt.Sprintf("%s is at %d of %d", f.Name, f.Level, f.Max))
			flags = append(flags, fmt.Sprintf("--feature %s=%d", f.Name, f.Max))
		}
	}
	if low == nil {
		v.ok("Every feature is at its highest level.")
		return
	}
	v.add(Warning, "Not all features are enabled: "+strings.Join(low, ", ")+".",
		"Unless you may roll back, run oncelog kafka-features upgrade "+
			strings.Join(flags, " "))
}

func judgeClients(v reporter, clients []survey.Client) {
	if clients == nil {
		return
	}
	var old []string
	for _, c := range clients {
		i := slices.IndexFunc(c.APIs,
			func(a report.APIUse) bool { return a.Version < oldestUsual[a.Name] })
		if i >= 0 && !c.IsNode {
			old = append(old, fmt.Sprintf("%q at %s (%s v%d)",
				c.ID, c.Host, c.APIs[i].Name, c.APIs[i].Version))
		}
	}
	if old == nil {
		v.ok("No recent client uses a protocol older than Kafka 2.1.")
		return
	}
	v.add(Warning, "Some clients use a protocol older than Kafka 2.1: "+prose.Abridge(old)+".",
		"Upgrade their libraries, or raise the Kafka version in their settings. They cannot use "+
			"zstd, and do not notice a truncated log.")
}
