package shared

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/config"
	"oncelog/internal/spelling"
)

// The settings of the bucket.
const (
	BucketURL = "remote.log.storage.url"
	KeyFile   = "remote.log.storage.key.file"
	Tiering   = "remote.log.storage.system.enable"
)

// RetentionStart keeps the time in which no group could commit from expiring their offsets.
const RetentionStart = "offsets.retention.start.ms"

// WithRetentionStart returns a copy of values in which the retention of offsets begins at now.
func WithRetentionStart(values map[string]string, now time.Time) map[string]string {
	next := map[string]string{}
	maps.Copy(next, values)
	next[RetentionStart] = strconv.FormatInt(now.UnixMilli(), 10)
	return next
}

// Origin names the source of a setting that the cluster has.
const Origin = "the cluster"

var (
	ofOneNode = regexp.MustCompile(`^(node\.id|broker\.(id|rack)|process\.roles|cluster\.id|` +
		`controller\.(listener|quorum\.(voters|bootstrap|auto))|listener|inter\.broker|` +
		`(advertised|http|join|test|ssl|sasl|security|principal|authorizer|create)\.)|` +
		`\.(dirs?|location|config)$`)
	// With these, whoever may alter the cluster could read a node's files or admit others.
	ofOperator = regexp.MustCompile(
		`^(super\.users$|allow\.everyone|config\.providers|early\.start|saved\.)|\.file$`)
)

// IsOfOneNode reports whether a setting describes one machine, or its security.
func IsOfOneNode(key string) bool { return ofOneNode.MatchString(key) }

// IsDynamic reports whether all nodes take a new value of a setting while they run.
func IsDynamic(key string) bool {
	def, _ := config.BrokerDef(key)
	return def.Name == key && def.Scope == config.ClusterWide && !IsOfOneNode(key)
}

// CheckKey returns why a cluster cannot have one value of a setting for all nodes, or nil.
func CheckKey(key string) error {
	def, known := config.BrokerDef(key)
	switch {
	case !known:
		var names []string
		for _, d := range slices.Concat(config.BrokerDefs(), config.OwnDefs()) {
			names = append(names, d.Name)
		}
		return fmt.Errorf("unknown setting %.100q%s", key, spelling.Hint(key, names))
	case def.Sensitive:
		return fmt.Errorf("%.100s is a secret, which backups would hold: put it in each node's "+
			"file", key)
	case IsOfOneNode(key) || ofOperator.MatchString(key):
		return fmt.Errorf("%.100s belongs to one machine or to its security: put it in each "+
			"node's file", key)
	}
	return nil
}

// Check is like CheckKey, and also checks a value.
func Check(key, value string) error {
	if err := CheckKey(key); err != nil {
		return err
	}
	if def, _ := config.BrokerDef(key); def.Use != config.Used {
		return fmt.Errorf("%s has no effect in Oncelog, which accepts it only in files", key)
	}
	if err := config.CheckBroker(key, value); err != nil {
		return err
	}
	n, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64) // Only numbers count below.
	if finer, millis := config.InMillis(key); finer != "" {
		return fmt.Errorf("%s would prevail wherever it is set, so set that: %[1]s=%d", finer,
			max(n*millis, -1))
	}
	if least, limited := floors[key]; limited && n >= 0 && n < least {
		return fmt.Errorf("%s=%d could lock out the command that undoes it: set at least %d", key,
			n, least)
	}
	return nil
}

// floors keep the nodes able to take requests. A node's own file may go below them.
var floors = map[string]int64{
	"socket.request.max.bytes": 1 << 20, "queued.max.request.bytes": 1 << 20,
	"request.timeout.ms": 1000, "connections.max.idle.ms": 1000, "connections.max.login.ms": 1000,
	"broker.session.timeout.ms": 1000, "initial.broker.registration.timeout.ms": 1000,
	"controller.quorum.election.timeout.ms": 100, "controller.quorum.fetch.timeout.ms": 100,
	"max.connections": 100, "max.connections.per.ip": 20, "max.unauthenticated.connections": 20,
	"max.connection.creation.rate": 5,
}

// For returns the settings that a node takes from its cluster. A node whose own URL is empty keeps
// away from the bucket, as a copy for a drill must.
func For(own *config.Broker, values map[string]string) map[string]string {
	if !own.IsGiven(BucketURL) || own.String(BucketURL) != "" {
		return values
	}
	values = maps.Clone(values)
	delete(values, BucketURL)
	delete(values, Tiering)
	return values
}
