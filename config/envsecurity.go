package config

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// secretsDir is where the Apache and Confluent images look for stores and their passwords.
const secretsDir = "/etc/kafka/secrets"

// User is a name with its password.
type User struct{ Name, Password string }

// InitialUsers returns the SCRAM users that Bitnami's variables define for a new cluster.
func (b *Broker) InitialUsers() []User { return b.initialUsers }

// deriveSecurity applies the TLS and SASL conventions of the common Kafka images. It does nothing
// for a broker without such listeners.
func (l *loader) deriveSecurity() error {
	static := map[string]string{}
	for key, e := range l.entries {
		if d := brokerKeys().find(key); d != nil {
			static[key] = d.normalize(e.value)
		}
	}
	b := newBroker(static, nil)
	b.listeners, _ = b.readListeners() // resolve reports the error
	all := slices.Concat(b.listeners.clients, b.listeners.controllers)
	for _, listener := range all {
		if listener.secure() {
			l.normalizeListenerKeys(listener.Name)
		}
	}
	if slices.ContainsFunc(all, Listener.UsesTLS) {
		if err := cmp.Or(l.readSecretsDir(), l.readBitnamiTLS(all)); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(all, Listener.UsesSASL) {
		return l.readBitnamiSASL(b, all)
	}
	return nil
}

var (
	dotted          = strings.NewReplacer("_", ".", "-", ".")
	dottedMechanism = regexp.MustCompile(`^(?:(plain|oauthbearer|scram\.sha\.\d+)\.)?(.*)`)
)

// normalizeListenerKeys corrects the keys of a listener whose name or mechanism has other
// separators or capitals. In a variable, SASL_SSL and SCRAM_SHA_256 would otherwise need two and
// three underscores.
func (l *loader) normalizeListenerKeys(listener string) {
	prefix := prefixOf(listener)
	for _, written := range slices.Sorted(maps.Keys(l.entries)) {
		rest, ok := strings.CutPrefix(dotted.Replace(strings.ToLower(written)),
			dotted.Replace(prefix))
		m := dottedMechanism.FindStringSubmatch(rest)
		if !ok || brokerKeys().find(m[2]) == nil {
			continue
		}
		key := prefix + m[2]
		if m[1] != "" {
			key = prefix + strings.ReplaceAll(m[1], ".", "-") + "." + m[2]
		}
		if e := l.entries[written]; e.rank > l.entries[key].rank {
			l.entries[key] = e
			delete(l.entries, written)
		}
	}
}

// readSecretsDir resolves KAFKA_SSL_KEYSTORE_FILENAME, KAFKA_SSL_KEY_CREDENTIALS and similar
// variables.
func (l *loader) readSecretsDir() error {
	for _, keys := range [][2]string{
		{"ssl.keystore.filename", "ssl.keystore.location"},
		{"ssl.keystore.credentials", "ssl.keystore.password"},
		{"ssl.key.credentials", "ssl.key.password"},
		{"ssl.truststore.filename", "ssl.truststore.location"},
		{"ssl.truststore.credentials", "ssl.truststore.password"},
	} {
		e := l.entries[keys[0]]
		if e.rank <= l.entries[keys[1]].rank {
			continue
		}
		e.value = filepath.Join(secretsDir, e.value)
		if isSecret(keys[1]) {
			var err error
			e.value, err = ReadText(e.value)
			if err != nil { // the name may be the password itself
				return fmt.Errorf("%s: it must name a file in %s that user %d can read, with the "+
					"value of %s", e.origin, secretsDir, os.Getuid(), keys[1])
			}
		}
		l.entries[keys[1]] = e
		delete(l.entries, keys[0])
	}
	return nil
}

// supply sets a key that the user has not set, unless value is empty.
func (l *loader) supply(key, value, origin string) {
	if value != "" && !l.given(key) {
		l.entries[key] = entry{value: value, origin: origin, rank: fromEnv}
	}
}

// secretVariable returns the contents of the file in NAME_FILE, or else the value of NAME.
func (l *loader) secretVariable(name string) (string, error) {
	if l.env[name+"_FILE"] == "" {
		return l.env[name], nil
	}
	text, err := ReadText(l.env[name+"_FILE"])
	if err != nil {
		return "", fmt.Errorf("%s_FILE: %w", name, err)
	}
	return strings.TrimRight(text, "\r\n"), nil
}

// bitnamiFile returns the first of the named files in Bitnami's directories, or "". A file that
// cannot be examined counts as present, so that reading it fails.
func (l *loader) bitnamiFile(names ...string) string {
	mounted := cmp.Or(l.env["KAFKA_MOUNTED_CONF_DIR"], "/bitnami/kafka/config")
	for _, name := range names {
		for _, dir := range []string{mounted, "/opt/bitnami/kafka/config"} {
			path := filepath.Join(dir, name)
			if _, err := os.Stat(path); !os.IsNotExist(err) {
				return path
			}
		}
	}
	return ""
}

const bitnamiDefault = "default of Bitnami's image"

func (l *loader) readBitnamiTLS(all []Listener) error {
	variable := func(key, name string) {
		l.supply(key, unquoteValue(key, l.env[name]), name)
	}
	for _, listener := range all {
		variable(prefixOf(listener.Name)+clientAuthKey, "KAFKA_TLS_"+listener.Name+"_CLIENT_AUTH")
	}
	variable(clientAuthKey, "KAFKA_TLS_CLIENT_AUTH")
	variable("ssl.truststore.location", "KAFKA_TLS_TRUSTSTORE_FILE")
	password, err := l.secretVariable("KAFKA_CERTIFICATE_PASSWORD")
	for _, key := range []string{"ssl.keystore.password", "ssl.truststore.password"} {
		l.supply(key, password, "KAFKA_CERTIFICATE_PASSWORD")
	}
	find := func(store string) string {
		names := []string{"certs/kafka." + store + ".jks", "certs/kafka." + store + ".pem"}
		if strings.EqualFold(l.env["KAFKA_TLS_TYPE"], "PEM") {
			slices.Reverse(names)
		}
		return l.bitnamiFile(names...)
	}
	keystore := find("keystore")
	if keystore == "" || l.entries["listeners"].rank == fromFile { // a file turns the defaults off
		return err
	}
	l.supply(clientAuthKey, "required", bitnamiDefault)
	if !l.given("ssl.keystore.location") && !l.given("ssl.keystore.key") {
		l.supply("ssl.keystore.location", keystore, bitnamiDefault)
		if strings.HasSuffix(keystore, ".pem") {
			l.supply("ssl.keystore.key.location", l.bitnamiFile("certs/kafka.keystore.key"),
				bitnamiDefault)
		}
	}
	if !l.given("ssl.truststore.certificates") {
		l.supply("ssl.truststore.location", find("truststore"), bitnamiDefault)
	}
	return err
}

// bitnamiUsers pairs the names and passwords in two variables. Unlike in Bitnami's image, there is
// no default password.
func (l *loader) bitnamiUsers(namesVar, passwordsVar, defaultName string) ([]User, error) {
	split := func(s string) []string {
		if strings.HasSuffix(namesVar, "S") || s == "" {
			return strings.Fields(strings.NewReplacer(",", " ", ";", " ").Replace(s))
		}
		return []string{s}
	}
	nameList, err1 := l.secretVariable(namesVar)
	passwordList, err2 := l.secretVariable(passwordsVar)
	if err := cmp.Or(err1, err2); err != nil || nameList+passwordList == "" {
		return nil, err
	}
	names := split(cmp.Or(nameList, defaultName))
	passwords := split(passwordList)
	if len(names) != len(passwords) {
		return nil, fmt.Errorf("%s needs one password for each name in %s", passwordsVar, namesVar)
	}
	var users []User
	for i := range names {
		users = append(users, User{names[i], passwords[i]})
	}
	return users, nil
}

func (l *loader) readBitnamiSASL(b *Broker, all []Listener) error {
	clients, err1 := l.bitnamiUsers("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS", "user")
	brokers, err2 := l.bitnamiUsers("KAFKA_INTER_BROKER_USER",
		"KAFKA_INTER_BROKER_PASSWORD", "user")
	controllers, err3 := l.bitnamiUsers("KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD",
		"controller_user")
	file := l.bitnamiFile("kafka_jaas.conf")
	if err := cmp.Or(err1, err2, err3); err != nil ||
		file == "" && len(clients)+len(brokers)+len(controllers) == 0 {
		return err
	}
	l.supply(jaasFileKey, file, bitnamiDefault)
	l.supply(mechanismsKey, "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", bitnamiDefault)
	scram := func(key string, users []User) {
		if strings.Contains(l.entries[key].value, "SCRAM") {
			l.initialUsers = append(l.initialUsers, users...)
		}
	}
	scram(mechanismsKey, clients)
	scram("sasl.mechanism.inter.broker.protocol", brokers)
	scram("sasl.mechanism.controller.protocol", controllers)
	for _, listener := range all {
		users := clients
		prefix := prefixOf(listener.Name)
		switch {
		case !listener.UsesSASL():
			continue
		case hasListener(b.listeners.controllers, listener.Name):
			users = controllers
			e := l.entries["sasl.mechanism.controller.protocol"]
			l.supply(prefix+mechanismsKey, e.value, e.origin)
		case listener.Name == cmp.Or(b.String("inter.broker.listener.name"), "INTERNAL"):
			users = slices.Concat(clients, brokers)
		}
		if !l.given(jaasFileKey) {
			l.supply(prefix+"plain.sasl.jaas.config", plainModule(users),
				"Bitnami's user variables")
		}
	}
	return nil
}

// plainModule returns the JAAS line that admits users with PLAIN.
func plainModule(users []User) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace
	line := "org.apache.kafka.common.security.plain.PlainLoginModule required"
	for _, u := range users {
		line += fmt.Sprintf(` "user_%s"="%s"`, escape(u.Name), escape(u.Password))
	}
	return line + ";"
}

// jaasOption matches the JVM option that names a JAAS file. Java allows a second "=" and a URL.
var jaasOption = regexp.MustCompile(
	`-Djava\.security\.auth\.login\.config==?["']?(?:file:(?://)?)?([^\s"']+)`)

// readJVMOptions takes the JAAS file from the variables that carry options to Kafka's JVM.
func (l *loader) readJVMOptions() {
	for _, name := range []string{"JAVA_TOOL_OPTIONS", "EXTRA_ARGS", "KAFKA_OPTS"} {
		for _, m := range jaasOption.FindAllStringSubmatch(l.env[name], -1) {
			l.entries[jaasFileKey] = entry{value: m[1], origin: name, rank: fromEnv}
		}
	}
}
