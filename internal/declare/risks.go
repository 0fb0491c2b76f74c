package declare

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/setting"
	"oncelog/internal/shared"
)

const (
	ofDefaults = " of every topic without a value of its own"
	ofBudgeted = " of the topics that are not exempt"

	cannotJudge = "so nothing is applied: start that node, or leave this change out for now"

	diskBudget       = "log.disk.budget"
	defaultPolicy    = "log.cleanup.policy"
	defaultRetention = "log.retention.ms"
	cleanerSwitch    = "log.cleaner.enable"
	cleanerThreads   = "log.cleaner.threads"
	uncleanElection  = "unclean.leader.election.enable"
)

// settingRisks has the settings for all nodes that decide how long data stays. Apart from the
// budget, the policy and the switches, a lower number keeps less.
var settingRisks = map[string]string{
	defaultPolicy:                       riskRecords + ofDefaults,
	defaultRetention:                    riskRecords + ofDefaults,
	"log.retention.bytes":               riskRecords + ofDefaults,
	"log.cleaner.min.compaction.lag.ms": riskRecords + ofDefaults,
	"log.cleaner.delete.retention.ms":   riskRecords + ofDefaults,
	cleanerSwitch:                       riskRecords + " of compacted topics",
	cleanerThreads:                      riskRecords + " of compacted topics",
	"mirror.deleted.topic.retention.ms": riskRecords + " that a mirror's source has deleted",
	diskBudget:                          riskRecords + ofBudgeted,
	"log.disk.budget.min.age.ms":        riskRecords + ofBudgeted,
	backupRetention:                     riskRecords + " in old backups",
	undeleteRetention:                   riskRecords + " of deleted topics sooner",
	"offsets.retention.minutes":         "may delete the offsets of idle groups",
	shared.RetentionStart:               "may delete the offsets of idle groups",
	uncleanElection:                     riskRecords + " that a new leader lacks",
}

// compactionLimits are the settings of a topic that hold compaction back.
var compactionLimits = []string{"min.compaction.lag.ms", "delete.retention.ms"}

// riskOfSetting returns the risk of a change of a setting for all nodes, or "". A nil value removes
// the setting, so that each node returns to a value that is unknown here.
func (s *State) riskOfSetting(key string, to *string) string {
	if s.IsNew || key == diskBudget && to != nil && *to == "" {
		return ""
	}
	before := s.valuesInForce(key)
	if key == uncleanElection && !allowsUnclean(s.Settings[key], to) {
		return ""
	}
	if key == cleanerThreads && before != nil && !slices.Contains(before, "0") {
		return "" // The cleaner runs already.
	}
	if to == nil || before == nil && *to != "-1" ||
		slices.ContainsFunc(before, func(from string) bool { return keepsLess(key, from, *to) }) {
		return settingRisks[key]
	}
	return ""
}

// keepsLess compares two values of a key of settingRisks.
func keepsLess(key, from, to string) bool {
	switch key {
	case defaultPolicy:
		return setting.AddsCleanup(from, to)
	case cleanerSwitch:
		return strings.EqualFold(from, "false") && !strings.EqualFold(to, "false")
	case uncleanElection:
		return allowsUnclean(from, &to)
	case cleanerThreads:
		return from == "0" && to != "0"
	case diskBudget: // A share and a size cannot be compared.
		return to != from && to != ""
	}
	return isLower(to, from)
}

// allowsUnclean reports whether a change may turn uncleanElection on. A nil value is unknown.
func allowsUnclean(from string, to *string) bool {
	return setting.KeepsLess(uncleanElection, from, *cmp.Or(to, new("true")))
}

// KeepingLess returns the settings by which a node would keep less data than it does now.
func KeepingLess(now, next *config.Broker) (keys []string) {
	value := func(cfg *config.Broker, key string) string {
		if key == defaultRetention {
			return strconv.FormatInt(cfg.Topic(nil).RetentionMs, 10)
		}
		text, _ := cfg.Value(key)
		return text
	}
	for _, key := range sortedKeys(settingRisks) {
		if keepsLess(key, value(now, key), value(next, key)) {
			keys = append(keys, key)
		}
	}
	return keys
}

// valuesInForce returns the values of a setting on the brokers, or nil if any is unknown.
func (s *State) valuesInForce(key string) (values []string) {
	if value, isShared := s.Settings[key]; isShared {
		return []string{value}
	}
	def, _ := config.BrokerDef(key)
	for _, own := range s.NodeSettings {
		value, isSet := own[key] // An empty policy keeps all records.
		if !isSet {
			value = def.Default
		}
		if key == defaultRetention && value == "" {
			value = retentionMillis(own)
		}
		values = append(values, value)
	}
	return values
}

// retentionMillis returns the retention of a node that lacks log.retention.ms.
func retentionMillis(own map[string]string) string {
	key := "log.retention.minutes"
	if own[key] == "" {
		key = "log.retention.hours"
	}
	def, _ := config.BrokerDef(key)
	n, _ := strconv.ParseInt(cmp.Or(own[key], def.Default), 10, 64) // The node has checked it.
	_, millis := config.InMillis(key)
	return strconv.FormatInt(n*millis, 10)
}

// isLower compares two limits, which are unlimited if they are negative or no numbers. The highest
// number is lower than that, because the disk budget spares only an unlimited retention.
func isLower(a, b string) bool {
	limit := func(text string) uint64 {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 0 {
			return math.MaxUint64
		}
		return uint64(n)
	}
	return limit(a) < limit(b)
}

// DecidesDeletion reports whether a topic's value that is also a default decides what it keeps.
func DecidesDeletion(key string) bool {
	return slices.Contains(setting.Cleanup, key) || slices.Contains(compactionLimits, key) ||
		key == uncleanElection
}

// Defaults has the values that topics inherit for one key, by broker.
type Defaults map[int32]string

// Replaced returns the default that keeps the most, if that is more than a topic's first own value
// keeps, or nil. silent has the nodes with the topic's replicas for which that is unknown.
func (d Defaults) Replaced(key, to string, holders []int32) (from *string, silent []int32) {
	var values []string
	for _, node := range slices.Sorted(maps.Keys(d)) {
		values = append(values, d[node])
	}
	from = keepingMost(values, to, func(from, to string) bool { return mayDelete(key, from, &to) })
	if from != nil || d == nil || !mayDelete(key, "-1", &to) {
		return from, nil
	}
	for _, node := range holders {
		if _, hasTold := d[node]; !hasTold {
			silent = append(silent, node)
		}
	}
	return nil, silent
}

// keepingMost returns the value that keeps the most data, or nil if none keeps more than to.
func keepingMost(values []string, to string, keepsLess func(from, to string) bool) (most *string) {
	for _, value := range values {
		if keepsLess(value, to) && (most == nil || keepsLess(value, *most)) {
			most = &value
		}
	}
	return most
}

// replaced returns the value of a node that a first setting for all nodes cuts the most, or nil.
func (s *State) replaced(key, to string) *string {
	return keepingMost(s.valuesInForce(key), to,
		func(from, to string) bool { return keepsLess(key, from, to) })
}

// mayDelete adds to the rule of "topic set" the limits of compaction, and the switches that keep
// records in a bucket, from the disk budget, or from an unclean election.
func mayDelete(key, from string, to *string) bool {
	if slices.Contains(compactionLimits, key) {
		return to == nil || isLower(*to, from)
	}
	if key == uncleanElection {
		return allowsUnclean(from, to)
	}
	protects := key == tiered || key == "disk.budget.exempt"
	return protects && from == "true" || setting.MayDelete(key, from, to)
}

// withholds reports whether Options.KeepRecords leaves out a change of a setting, and notes that.
func (p *planner) withholds(c Change) bool {
	if !p.KeepRecords || c.Risk == "" {
		return false
	}
	// The change may well keep more, and nobody would apply the file again.
	if c.Kind == KindSetting && c.To != nil && p.state.valuesInForce(c.Name) == nil {
		p.refusef(c.Line, "a node does not tell its %s, "+cannotJudge, c.Name)
	}
	p.notef("This change is left out: %s", c)
	return true
}
