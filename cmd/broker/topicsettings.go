package main

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/prose"
	"oncelog/internal/spelling"
	"oncelog/internal/units"
)

const unitDetails = `A setting that ends in .ms takes a duration such as 7d or 1h30m, in ms, s, m, h,
d or w. One that ends in .bytes takes a size such as 500MB or 1GiB. A retention
may be "unlimited".`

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
		value, err := convertUnits(key, value)
		if err != nil {
			return nil, err
		}
		settings[key] = value
	}
	return settings, nil
}

// convertUnits returns the value of a setting as a number, if it is a duration or a size.
func convertUnits(key, value string) (string, error) {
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
		words = units.FormatMillis(n)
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
