package declare

import "oncelog/config"

// Limits are those settings of a node that decide how long data stays. Other keys have no effect.
type Limits map[string]string

func retentionKeys() []string {
	return append(sortedKeys(settingRisks), "log.retention.minutes", "log.retention.hours")
}

// LimitsOf returns the limits that a node sets.
func LimitsOf(cfg *config.Broker) Limits {
	limits := Limits{}
	for _, key := range retentionKeys() {
		if cfg.IsSet(key) {
			limits[key], _ = cfg.Value(key)
		}
	}
	return limits
}

// Load returns a configuration for [KeepingLess]. shared has the settings of the cluster.
func (l Limits) Load(shared map[string]string) (*config.Broker, error) {
	var lines []string
	for _, key := range retentionKeys() {
		value, isSet := shared[key]
		if !isSet {
			value, isSet = l[key]
		}
		// An empty policy keeps all records, and an empty budget turns a node's own off.
		if value != "" || isSet && (key == defaultPolicy || key == diskBudget) {
			lines = append(lines, key+"="+value)
		}
	}
	cfg, _, err := config.Load(config.LoadOptions{Set: lines})
	return cfg, err
}
