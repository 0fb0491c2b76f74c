package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

func checkBrokerName(d *decider, name string) error {
	if name == "" {
		return nil
	}
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return reject(kerr.InvalidRequest, "Node id must be an integer, but it is: %s", name)
	}
	if int32(id) != d.nodeID {
		return reject(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %s",
			d.nodeID, name)
	}
	return nil
}

func defaultBrokerList(key string) (string, error) {
	def, ok := config.BrokerDef(key)
	switch {
	case !ok:
		return "", reject(kerr.InvalidConfig, "Unknown config name: %s", key)
	case def.Type != config.List:
		return "", reject(kerr.InvalidConfig,
			"Config value append is not allowed for config key: %s", key)
	}
	return def.Default, nil
}

// checkBrokerConfigs validates the keys that are set; removals are checked only through the
// resulting configs. Unknown keys are accepted, because plugins define their own.
func checkBrokerConfigs(
	d *decider, name string, changed map[string]*string, merged map[string]string,
) error {
	keys := assignedKeys(changed)
	var readOnly, security, perBroker []string
	for _, key := range keys {
		switch def, ok := config.BrokerDef(key); {
		case !ok:
		case def.ReadOnly, d.static.IsFixed(key):
			readOnly = append(readOnly, key)
		case strings.HasPrefix(key, "ssl.keystore.") || strings.HasPrefix(key, "ssl.truststore.") ||
			key == "ssl.key.password":
			security = append(security, key)
		case def.Scope == config.PerBroker:
			perBroker = append(perBroker, key)
		}
	}
	switch {
	case len(readOnly) > 0:
		return reject(kerr.InvalidRequest, "Cannot update these configs dynamically: [%s]",
			strings.Join(readOnly, ", "))
	case len(security) > 0:
		return reject(kerr.InvalidRequest,
			"These security configs can be dynamically updated only per-listener using the "+
				"listener prefix: [%s]", strings.Join(security, ", "))
	case len(perBroker) > 0 && name == "":
		return reject(kerr.InvalidRequest,
			"Cannot update these configs at default cluster level, broker id must be "+
				"specified: [%s]", strings.Join(perBroker, ", "))
	// Unlike Kafka, this broker binds listeners only at startup.
	case slices.Contains(perBroker, "listeners"),
		slices.Contains(perBroker, "listener.security.protocol.map"):
		return reject(kerr.InvalidRequest, "Cannot update these configs dynamically: [%s]",
			strings.Join(perBroker, ", "))
	}
	for _, key := range keys {
		err := config.CheckBroker(key, *changed[key])
		check := brokerChecks[key]
		if err == nil && check != nil && !(name == "" && d.overridden(key)) {
			err = check(strings.TrimSpace(*changed[key]))
		}
		if err != nil {
			return reject(kerr.InvalidRequest, "%s", err.Error())
		}
	}
	own := d.im.Config(kmsg.ConfigResourceTypeBroker, brokerName(d.nodeID))
	next := d.static.WithDynamic(merged, own)
	if name != "" {
		next = d.static.WithDynamic(d.im.Config(kmsg.ConfigResourceTypeBroker, ""), merged)
	}
	if err := cmp.Or(checkDependentSettings(next), d.checkCordons(next, changed)); err != nil {
		return err
	}
	if err := d.checkThreads(changed); err != nil {
		return err
	}
	return cmp.Or(checkMinInsync(name, changed, merged), d.checkWithNode(next, name, keys, merged))
}

// checkWithNode passes the assigned keys, and those that merged drops, to Options.CheckConfig.
func (d *decider) checkWithNode(
	next *config.Broker, name string, keys []string, merged map[string]string,
) error {
	if d.checkConfig == nil {
		return nil
	}
	for key := range d.im.Config(kmsg.ConfigResourceTypeBroker, name) {
		if _, kept := merged[key]; !kept {
			keys = append(keys, key)
		}
	}
	if err := d.checkConfig(next, keys); err != nil {
		return reject(kerr.InvalidRequest, "%s", configException(err.Error()))
	}
	return nil
}

// checkDependentSettings validates settings that constrain each other.
func checkDependentSettings(b *config.Broker) error {
	if b.Int("max.connections.per.ip") == 0 && b.String("max.connections.per.ip.overrides") == "" {
		return reject(kerr.InvalidRequest, "requirement failed: max.connections.per.ip can be "+
			"set to zero only if max.connections.per.ip.overrides property is set.")
	}
	t := b.Topic(nil)
	return cmp.Or(
		checkLocalRetention("log.local.retention.ms", b.Int("log.local.retention.ms"),
			"log.retention.ms", t.RetentionMs),
		checkLocalRetention("log.local.retention.bytes", b.Int("log.local.retention.bytes"),
			"log.retention.bytes", t.RetentionBytes))
}

// checkLocalRetention requires that local retention does not exceed total retention. -2 means the
// same as the total, and -1 means unlimited.
func checkLocalRetention(key string, local int64, totalKey string, total int64) error {
	reason := ""
	switch {
	case local == -2 || total == -1:
		return nil
	case local == -1:
		reason = fmt.Sprintf("Value must not be -1 as %s value is set as %d.", totalKey, total)
	case local > total:
		reason = fmt.Sprintf("Value must not be more than %s property value: %d", totalKey, total)
	default:
		return nil
	}
	reason = fmt.Sprintf("Invalid value %d for configuration %s: %s", local, key, reason)
	return reject(kerr.InvalidRequest, "%s", configException(reason))
}

// overridden reports whether this broker has a dynamic config for key, which hides the cluster-wide
// one.
func (d *decider) overridden(key string) bool {
	_, ok := d.im.Config(kmsg.ConfigResourceTypeBroker, brokerName(d.nodeID))[key]
	return ok
}

// brokerChecks holds the extra checks that Kafka applies to dynamic updates, with Kafka's messages.
var brokerChecks = map[string]func(string) error{
	"log.cleaner.threads":              notZero("/ by zero"),
	"max.connections":                  notZero(invalidLimit("max.connections")),
	"max.connection.creation.rate":     notZero(invalidLimit("max.connection.creation.rate")),
	"max.connections.per.ip.overrides": checkConnectionOverrides,
	"log.retention.ms": func(v string) error {
		if v != "0" && (v == "-1" || v[0] != '-') {
			return nil
		}
		return errors.New("requirement failed: log.retention.ms must be unlimited (-1) or, " +
			"greater than or equal to 1")
	},
}

func notZero(message string) func(string) error {
	return func(v string) error {
		if v == "0" {
			return errors.New(message)
		}
		return nil
	}
}

func invalidLimit(key string) string { return configException("Invalid " + key + " 0") }

// configException returns Kafka's message for a dynamic update that fails for the given reason.
func configException(reason string) string {
	return "Invalid value org.apache.kafka.common.config.ConfigException: " + reason +
		" for configuration Invalid dynamic configuration"
}

// checkConnectionOverrides validates a list of host:limit entries. Trailing entries may be empty.
func checkConnectionOverrides(v string) error {
	var invalid []string
	for _, entry := range strings.Split(strings.TrimRight(v, ", "), ",") {
		entry = strings.TrimSpace(entry)
		colon := strings.LastIndexByte(entry, ':')
		if entry == "" && !strings.Contains(v, ":") {
			return nil
		}
		if colon < 0 {
			return fmt.Errorf("Error parsing configuration property "+
				"'max.connections.per.ip.overrides': begin 0, end -1, length %d", len(entry))
		}
		limit := strings.TrimSpace(entry[colon+1:])
		if _, err := strconv.ParseInt(limit, 10, 32); err != nil {
			return fmt.Errorf("%s: %q", notANumber, limit)
		}
		if host := strings.TrimSpace(entry[:colon]); !hostName.MatchString(host) {
			invalid = append(invalid, host)
		}
	}
	if len(invalid) > 0 {
		return fmt.Errorf("max.connections.per.ip.overrides contains invalid addresses : %s",
			strings.Join(invalid, ","))
	}
	return nil
}

var hostName = regexp.MustCompile(`^[0-9a-zA-Z\-%._:]*$`)

// notANumber begins the message of Java's NumberFormatException.
const notANumber = "For input string"

// threadKeys lists the thread pool sizes. One dynamic update may at most halve or double them.
var threadKeys = []string{
	"num.io.threads", "num.network.threads", "num.replica.fetchers",
	"num.recovery.threads.per.data.dir", "background.threads",
}

func (d *decider) checkThreads(changed map[string]*string) error {
	for _, key := range threadKeys {
		if changed[key] == nil {
			continue
		}
		next, err := strconv.ParseInt(strings.TrimSpace(*changed[key]), 10, 64)
		current := d.broker().Int(key)
		limit := ""
		switch {
		case err != nil || next >= current/2 && next <= 2*current:
			continue
		case next < current:
			limit = "value should be at least half the current value "
		default:
			limit = "value should not be greater than double the current value "
		}
		reason := fmt.Sprintf("Dynamic thread count update validation failed for %s=%d, %s%d",
			key, next, limit, current)
		return reject(kerr.InvalidRequest, "%s", configException(reason))
	}
	return nil
}

// checkMinInsync ensures that min.insync.replicas stays set for the cluster and is never altered
// per broker. Eligible leader replicas (KIP-966) depend on that.
func checkMinInsync(name string, changed map[string]*string, merged map[string]string) error {
	_, alters := changed[minInsyncReplicas]
	_, has := merged[minInsyncReplicas]
	switch {
	case name != "" && alters:
		return reject(kerr.InvalidConfig,
			"Broker-level min.insync.replicas cannot be altered while ELR is enabled.")
	case name == "" && !has:
		return reject(kerr.InvalidConfig,
			"Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
	}
	return nil
}
