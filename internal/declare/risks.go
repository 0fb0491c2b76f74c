package declare

import (
	"cmp"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/setting"
)

// riskOfSetting returns the risk of a change of a setting for all nodes, or "". from is "" if the
// cluster has no value.
func riskOfSetting(key, from string, to *string) string {
	switch key {
	case "log.disk.budget": // A share and a size cannot be compared.
		if to != nil && *to != "" {
			return riskRecords + " of the topics that are not exempt"
		}
	case "log.disk.budget.min.age.ms":
		if isLowered(key, from, to) {
			return riskRecords + " of the topics that are not exempt"
		}
	case backupRetention:
		if isLowered(key, from, to) {
			return riskRecords + " in old backups"
		}
	case undeleteRetention:
		if isLowered(key, from, to) {
			return riskRecords + " of deleted topics sooner"
		}
	}
	if setting.DefaultMayDelete(key, to) &&
		(from == "" || setting.MayDelete(strings.TrimPrefix(key, "log."), from, to)) {
		return riskRecords + " of every topic without a value of its own"
	}
	return ""
}

// isLowered compares two numbers of a setting. An absent one is the default.
func isLowered(key, from string, to *string) bool {
	def, _ := config.BrokerDef(key)
	before, _ := strconv.ParseInt(cmp.Or(from, def.Default), 10, 64) // Both have been checked.
	after, _ := strconv.ParseInt(*cmp.Or(to, &def.Default), 10, 64)
	return after < before
}

// withholds reports whether Options.KeepRecords leaves out a change of a setting, and notes that.
func (p *planner) withholds(c Change) bool {
	if !p.KeepRecords || c.Risk == "" ||
		p.Since != nil && p.Since.valueFor(c) != p.file.valueFor(c) {
		return false
	}
	p.notef("This change is left out: %s", c)
	return true
}

// valueFor returns the file's value of the setting that a change is about, or "".
func (f *File) valueFor(c Change) string {
	value := f.Settings[c.Name]
	if c.Kind == KindTopicSetting {
		value = f.Topics[c.Name].Settings[c.Key]
	}
	return *cmp.Or(value.Text, new(""))
}
