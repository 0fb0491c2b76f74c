package mirror

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const (
	grace        = 24 * time.Hour
	testDefaults = "cleanup.policy=delete delete.retention.ms=5 min.compaction.lag.ms=0 " +
		"retention.bytes=-1 retention.ms=100"
)

func parseSettings(text string) map[string]string {
	values := map[string]string{}
	for _, pair := range strings.Fields(text) {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return values
}

func formatSettings(values map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, name+"="+values[name])
	}
	return strings.NewReplacer(centuryMillis, "century", "9223372036854775807", "never").
		Replace(strings.Join(pairs, " "))
}

// pass takes the step for what a pass knows, and applies its plan.
func (c *limitChange) pass(
	now time.Time, knows string, source map[string]string, doubted bool,
) limitPlan {
	c.defaults = parseSettings(testDefaults)
	c.now = now
	c.expiry = now.Add(-grace)
	plan := map[string]limitPlan{
		"": c.follow(source), "failed": c.guard(source), "unlisted": c.freeze(),
		"unread": c.keepAll(),
	}[knows]
	c.own = plan.settings
	if doubted && plan.cautious != nil {
		c.own = plan.cautious
	}
	c.postponed = plan.postponed
	return plan
}

// limits takes the source's settings of a topic from the input. With the argument new, the topic
// begins with them.
func (s *script) limits(a args) string {
	source := parseSettings(a.Input)
	if a.HasArg("new") {
		s.topic = limitChange{own: source, noGrace: a.HasArg("no-grace")}
	}
	plan := s.topic.pass(s.now, a.text("pass"), source, a.HasArg("doubted"))
	out := fmt.Sprintf("[%s]", formatSettings(s.topic.own))
	if plan.waits {
		out += fmt.Sprint(" waits for ", plan.postponed.Since.Add(grace).Sub(s.now))
	}
	if plan.thins {
		out += " thins"
	}
	return out
}

// removals returns the lowest age and size at which settings remove records, for each way to do so.
func removals(values map[string]string) map[string]int64 {
	policy := values[policySetting]
	compacts := strings.Contains(policy, "compact") && values[lagSetting] != centuryMillis
	lowest := map[string]int64{}
	for name, applies := range map[string]bool{
		"retention.ms":    strings.Contains(policy, "delete"),
		"retention.bytes": strings.Contains(policy, "delete"),
		lagSetting:        compacts,
		tombstoneSetting:  compacts,
	} {
		if text := values[name]; applies && text != "-1" {
			lowest[name], _ = strconv.ParseInt(text, 10, 64)
		}
	}
	return lowest
}

func removesMore(a, b map[string]string) bool {
	others := removals(b)
	for name, limit := range removals(a) {
		if other, removes := others[name]; !removes || limit < other {
			return true
		}
	}
	return false
}

func randomLimits(rng *rand.Rand) map[string]string {
	var text string
	for _, choices := range [][]string{
		{"", "cleanup.policy=compact", "cleanup.policy=compact", "cleanup.policy=compact,delete"},
		{"", "retention.ms=7", "retention.ms=-1"},
		{"", "", "retention.bytes=9"},
		{"", "", "delete.retention.ms=1"},
		{"", "min.compaction.lag.ms=10", "min.compaction.lag.ms=20"},
	} {
		text += " " + choices[rng.IntN(len(choices))]
	}
	return parseSettings(text)
}

// The source changes its settings at random, while passes fail, are denied or doubt it.
func TestLimitsNeverRemoveRecordsEarly(t *testing.T) {
	defaults := parseSettings(testDefaults)
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		source := randomLimits(rng)
		c := limitChange{own: source}
		now := scriptStart
		told := effective(source, defaults) // in the last whole pass
		toldSince := now
		gaps := told // the settings that have made the gaps of the logs
		for step := range 12 {
			now = now.Add(time.Duration(rng.IntN(3)) * grace / 2)
			if rng.IntN(2) == 0 {
				source = randomLimits(rng)
			}
			theirs := effective(source, defaults)
			knows := []string{"", "", "", "", "failed", "unread"}[rng.IntN(6)]
			doubted := rng.IntN(4) == 0
			if knows == "" && !maps.Equal(told, theirs) {
				told = theirs
				toldSince = now
			}
			before := effective(c.own, defaults)
			plan := c.pass(now, knows, source, doubted)
			after := effective(c.own, defaults)
			due := knows == "" && !doubted && now.Sub(toldSince) >= grace
			var fault string
			switch {
			case removesMore(after, before) && !due:
				fault = "removes more before it is due"
			case knows != "unread" && removesMore(after, theirs):
				fault = "removes more than the source"
			case knows == "" && compacts(theirs) && !knowsTombstones(after, plan, theirs):
				fault = "hides from the fetchers how long the source keeps tombstones"
			case knows == "" && compactsMore(gaps, theirs) && !plan.thins:
				fault = "keeps gaps that the source may have filled"
			}
			if fault != "" {
				t.Fatalf("seed %d, step %d (%s): %s\nbefore %v\nafter %v\nsource %v\ngaps %v",
					seed, step, knows, fault, before, after, theirs, gaps)
			}
			if knows == "" && (plan.thins || compactsMore(theirs, gaps)) {
				gaps = theirs
			}
		}
		c.pass(now, "", source, false)
		c.pass(now.Add(grace), "", source, false)
		if plan := c.pass(now.Add(grace), "", source, false); plan.postponed != nil ||
			!maps.Equal(c.own, source) {
			t.Fatalf("seed %d: the topic ends with %v instead of %v", seed, c.own, source)
		}
	}
}

func knowsTombstones(own map[string]string, plan limitPlan, source map[string]string) bool {
	if plan.postponed != nil {
		return fmt.Sprint(plan.postponed.TombstoneMillis) == source[tombstoneSetting]
	}
	return own[tombstoneSetting] == source[tombstoneSetting]
}
