package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	envPrefix     = "KAFKA_"
	bitnamiPrefix = "KAFKA_CFG_"

	nameCheckKey = "ssl.endpoint.identification.algorithm"
)

var (
	envToKey = strings.NewReplacer("___", "-", "__", "_", "_", ".")
	keyToEnv = strings.NewReplacer("-", "___", "_", "__", ".", "_")
	// Bitnami's variables cannot encode an underscore; this restores those in protocol names.
	protocolNames = strings.NewReplacer(
		".sasl.ssl.", ".sasl_ssl.",
		".sasl.plaintext.", ".sasl_plaintext.")
)

// keyOf converts a variable name to a key: KAFKA_FOO_BAR and KAFKA_CFG_FOO_BAR become foo.bar.
func keyOf(name string) string {
	if rest, ok := strings.CutPrefix(name, bitnamiPrefix); ok {
		return protocolNames.Replace(strings.ToLower(envToKey.Replace(rest)))
	}
	return strings.ToLower(envToKey.Replace(strings.TrimPrefix(name, envPrefix)))
}

// spell returns key as it is written in the source of e.
func (e entry) spell(key string) string {
	if e.rank == fromEnv {
		return envPrefix + strings.ToUpper(keyToEnv.Replace(key))
	}
	return key
}

// envAliases maps the variables of other Kafka images to keys.
var envAliases = map[string]string{
	"CLUSTER_ID":             "cluster.id",
	"KAFKA_KRAFT_CLUSTER_ID": "cluster.id",
	"CREATE_TOPICS":          "create.topics",
	"KAFKA_ADVERTISED_HOST":  "advertised.host.name",
	"ADVERTISED_HOST_NAME":   "advertised.host.name",
	"ADVERTISED_HOST":        "advertised.host.name",
	"ADV_HOST":               "advertised.host.name",
	"ADVERTISED_PORT":        "advertised.port",
}

// envUnsupported lists variables of other images that are ambiguous or need a shell. It maps each
// to the key to set instead.
var envUnsupported = map[string]string{
	"KAFKA_HOST":          "advertised.listeners",
	"HOST_NAME":           "listeners",
	"BROKER_ID":           "node.id",
	"LOG_RETENTION_HOURS": "log.retention.hours",
	"LOG_RETENTION_BYTES": "log.retention.bytes",
	"NUM_PARTITIONS":      "num.partitions",
	"AUTO_CREATE_TOPICS":  "auto.create.topics.enable",
	"HOSTNAME_COMMAND":    "advertised.listeners",
	"PORT_COMMAND":        "advertised.listeners",
	"BROKER_ID_COMMAND":   "node.id",
	"RACK_COMMAND":        "broker.rack",
}

var (
	// envIgnored matches the variables of start scripts, of programs that share an env file with
	// the broker, and of Docker links.
	envIgnored = regexp.MustCompile(`^KAFKA_((.*_)?OPTS|DEBUG|HOME|VERSION|LOG|ENABLE_KRAFT|` +
		`MOUNTED_CONF_DIR|(LOG4J|TOOLS_LOG4J|JMX|REST|CLUSTERS|CONNECT|UI|ENV)_.*|` +
		`TLS_(TYPE|TRUSTSTORE_FILE|(.*_)?CLIENT_AUTH)|CERTIFICATE_PASSWORD(_FILE)?|` +
		`CLIENT_(LISTENER_NAME|SASL_MECHANISM)|` +
		`(.*_)?PORT_\d+_(TCP|UDP|SCTP).*|NAME|)$`)
	// continuation matches a quoted string, or a backslash that used to end a line. Other images
	// copy variables into a properties file, which removes such backslashes.
	continuation = regexp.MustCompile(`("(?:\\.|[^"\\])*"|'[^']*')|\\\s`)
	// envUsers matches Bitnami's lists of users and their passwords.
	envUsers = regexp.MustCompile(
		`^KAFKA_(CLIENT|INTER_BROKER|CONTROLLER)_(USER|PASSWORD)S?(_FILE)?$`)
)

// readEnv reads the environment by the conventions of the common Kafka images.
func (l *loader) readEnv() error {
	l.readJVMOptions()
	names := slices.Sorted(maps.Keys(l.env))
	slices.SortStableFunc(names, func(a, b string) int {
		return envPrecedence(a) - envPrecedence(b)
	})
	for _, name := range names {
		if err := l.readVariable(name); err != nil {
			return err
		}
	}
	for _, name := range names {
		if key := envUnsupported[name]; key != "" && l.env[name] != "" && !l.given(key) {
			l.warnf("%s is not read: set %s instead", name, entry{rank: fromEnv}.spell(key))
		}
	}
	for _, name := range []string{
		"KAFKA_JMX_PORT", "JMX_PORT", "KAFKA_JMX_OPTS", "KAFKA_JMX_HOSTNAME",
	} {
		if l.env[name] != "" {
			l.warnf("%s: there is no JMX; read /metrics at the address of KAFKA_HTTP_LISTENER",
				name)
			break
		}
	}
	return nil
}

// envPrecedence orders variables that set the same key. The highest wins.
func envPrecedence(name string) int {
	switch {
	case envAliases[strings.TrimSuffix(name, "_FILE")] != "":
		return 0
	case strings.HasPrefix(name, bitnamiPrefix):
		return 1
	}
	return 2
}

func (l *loader) readVariable(name string) error {
	key := l.settingOf(name)
	value := l.env[name]
	// Compose turns an unset ${NAME:-} into an empty variable.
	bare, _ := unquote(value)
	if empty := strings.TrimSpace(bare) == ""; empty && baseKey(key) == nameCheckKey {
		l.warnf("%s is empty, so this node does not check the names in other nodes' certificates",
			name)
	} else if key == "" || empty && key != "http.listener" {
		return nil
	}
	e := entry{origin: name, rank: fromEnv}
	if e.spell(key) == name {
		l.literal[key] = value
	}
	base, isFile := strings.CutSuffix(name, "_FILE")
	if isFile && !isDefined(key) && isDefined(l.settingOf(base)) {
		path, _ := unquote(value)
		text, err := ReadText(path)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		key = l.settingOf(base)
		value = strings.TrimRight(text, "\r\n")
	}
	e.value = unquoteValue(key, value)
	if baseKey(key) == "sasl.jaas.config" {
		e.value = continuation.ReplaceAllString(e.value, "$1 ")
	}
	if !strings.HasPrefix(name, envPrefix) && !fitsKey(key, e.value) {
		l.warnf("%s is ignored: its value is not one for %s", name, e.spell(key))
		return nil
	}
	if old := l.entries[key]; old.rank == fromEnv && old.value != e.value {
		if requiresSecurity(key, old.value) && !requiresSecurity(key, e.value) {
			return fmt.Errorf("%s uses SASL or SSL and %s does not: remove one of them",
				old.origin, name)
		}
		l.warnf("%s is ignored, since %s is set too", old.origin, name)
	}
	l.entries[key] = e
	return nil
}

// settingOf returns the key that a variable sets, or "" if it is not a setting.
func (l *loader) settingOf(name string) string {
	if key, ok := envAliases[name]; ok {
		return key
	}
	if !strings.HasPrefix(name, envPrefix) || envUnsupported[name] != "" ||
		envIgnored.MatchString(name) || envUsers.MatchString(name) || l.isServiceLink(name) {
		return ""
	}
	return keyOf(name)
}

// isServiceLink reports whether Kubernetes set the variable for a service named kafka*.
func (l *loader) isServiceLink(name string) bool {
	if i := strings.LastIndex(name, "_SERVICE_"); i >= 0 && l.env[name[:i]+"_SERVICE_HOST"] != "" {
		return true
	}
	return strings.HasSuffix(name, "_PORT") && strings.Contains(l.env[name], "://")
}

// fitsKey reports whether value is plausible for key. It screens the variables without KAFKA_,
// which may belong to another program.
func fitsKey(key, value string) bool {
	if key == "create.topics" {
		return strings.Contains(value, ":")
	}
	return CheckBroker(key, value) == nil
}
