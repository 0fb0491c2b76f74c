package main

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/internal/spelling"
)

const unitDetails = `A setting that ends in .ms takes a duration such as 7d or 1h30m, in ms, s, m, h,
d or w. One that ends in .bytes takes a size such as 500MB or 1GiB. A retention
may be "unlimited".`

type timeUnit struct {
	name   string
	millis int64
}

var timeUnits = []timeUnit{
	{"w", 604_800_000}, {"d", 86_400_000}, {"h", 3_600_000}, {"m", 60_000}, {"s", 1000}, {"ms", 1},
}

var (
	durationPart = regexp.MustCompile(`(\d{1,19}(?:\.\d{1,19})?) ?(ms|[smhdw])`)
	sizeSyntax   = regexp.MustCompile(`^(\d{1,19}(?:\.\d{1,19})?) ?(?:([KMGTP])(I)?)?B?$`)
)

// parseMillis parses a duration with units. They are in lower case, so that 1M is not a minute.
func parseMillis(text string) (millis int64, ok bool) {
	sum := new(big.Rat)
	for _, m := range durationPart.FindAllStringSubmatch(text, -1) {
		i := slices.IndexFunc(timeUnits, func(u timeUnit) bool { return u.name == m[2] })
		sum.Add(sum, scale(m[1], timeUnits[i].millis))
	}
	ok = text != "" && durationPart.ReplaceAllString(text, "") == ""
	return sum.Num().Int64(), ok && sum.IsInt() && sum.Num().IsInt64()
}

// parseBytes parses a size in the units of log.disk.budget.
func parseBytes(text string) (bytes int64, ok bool) {
	m := sizeSyntax.FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return 0, false
	}
	unit := int64(1)
	for range strings.Index(" KMGTP", m[2]) {
		unit *= map[string]int64{"": 1000, "I": 1024}[m[3]]
	}
	exact := scale(m[1], unit)
	n := new(big.Int).Quo(exact.Num(), exact.Denom())
	return n.Int64(), n.IsInt64() && (exact.IsInt() || unit > 1)
}

func scale(decimal string, unit int64) *big.Rat {
	n, _ := new(big.Rat).SetString(decimal)
	return n.Mul(n, big.NewRat(unit, 1))
}

// parseTopicSettings parses KEY=VALUE arguments, and converts the values that have units.
func parseTopicSettings(args []string) (map[string]string, error) {
	settings := map[string]string{}
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		key = strings.TrimSpace(key)
		value = strings.TrimSpace(value)
		if !ok || key == "" {
			return nil, fmt.Errorf("unexpected argument %.100q: a setting is KEY=VALUE", arg)
		}
		if _, twice := settings[key]; twice {
			return nil, fmt.Errorf("%.100s is given twice", key)
		}
		var n int64
		switch _, err := strconv.ParseInt(value, 10, 64); {
		case err == nil:
		case isRetention(key) && value == "unlimited":
			value = "-1"
		case strings.HasSuffix(key, ".ms"):
			n, ok = parseMillis(value)
			if !ok {
				return nil, fmt.Errorf("%.100s: expected a number or a duration such as 7d", arg)
			}
			value = strconv.FormatInt(n, 10)
		case strings.HasSuffix(key, ".bytes"):
			n, ok = parseBytes(value)
			if !ok {
				return nil, fmt.Errorf("%.100s: expected a number or a size such as 1GiB", arg)
			}
			value = strconv.FormatInt(n, 10)
		}
		settings[key] = value
	}
	return settings, nil
}

func isRetention(key string) bool { return key == "retention.ms" || key == "retention.bytes" }

// settingText returns a value, followed by its meaning in larger units if it has any.
func settingText(key, value string) string {
	var words string
	switch n, err := strconv.ParseInt(value, 10, 64); {
	case err != nil:
	case n == math.MaxInt64, n < 0 && isRetention(key):
		words = "unlimited"
	case strings.HasSuffix(key, ".bytes") && n >= 1024:
		words = prose.Bytes(n)
	case strings.HasSuffix(key, ".ms") && n >= 1000:
		for _, u := range timeUnits[1:] { // people count a retention in days
			if n >= u.millis {
				words = fmt.Sprint(words, n/u.millis, u.name)
				n = n % u.millis
			}
		}
	}
	if words == "" {
		return cmp.Or(value, `""`)
	}
	return value + " (" + words + ")"
}

// topicKeys returns the settings of a topic that have an effect.
func topicKeys() (keys []string) {
	for _, d := range config.TopicDefs() {
		if d.Use == config.Used {
			keys = append(keys, d.Name)
		}
	}
	return append(keys, "disk.budget.exempt") // not among Kafka's keys
}

func unknownTopicSetting(key string) error {
	hint := spelling.Hint(key, topicKeys())
	for _, d := range config.TopicDefs() {
		if d.Broker == key {
			hint = ", did you mean " + d.Name + "?"
		}
	}
	return fmt.Errorf("a topic has no setting %.100q%s", key, hint)
}

// checkNodeFlags rejects a topic's setting in --config or --set, where other programs expect it.
// Here those flags describe a node, and the setting would be lost.
func checkNodeFlags(f configFlags) error {
	for _, pair := range append([]string{f.file}, f.set...) {
		if key, _, ok := strings.Cut(pair, "="); ok {
			if _, isTopics := config.TopicDef(key); isTopics || !isBrokerKey(key) {
				return fmt.Errorf("--config and --set describe a node: write just %.100s", pair)
			}
		}
	}
	return nil
}

func isBrokerKey(key string) bool {
	_, ok := config.BrokerDef(key)
	return ok || strings.Contains(key, "/") || strings.HasPrefix(key, "listener.name.")
}

// countFlag defines a flag for a positive number of that many bits. It is -1 if it is not given.
func countFlag(fs *flag.FlagSet, bits int, name, usage string) *int {
	count := -1
	fs.Func(name, usage, func(value string) error {
		n, err := strconv.ParseUint(value, 10, bits)
		count = int(n)
		if err != nil || n == 0 {
			return fmt.Errorf("expected a number from 1 to %d", 1<<bits-1)
		}
		return nil
	})
	return &count
}
