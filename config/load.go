package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// LoadOptions lists the sources that Load reads. The zero value loads the startup defaults.
type LoadOptions struct {
	// File is the path of a properties file. If it is empty, the variable ONCELOG_CONFIG or
	// KAFKA_MOUNTED_CONF_DIR may name one.
	File  string
	Env   []string  // NAME=value, as from os.Environ
	Set   []string  // key=value, as given on the command line
	Stdin io.Reader // if not nil, the contents of the file "-"

	// Shared, if not nil, is like Override, but applies first. It returns the settings that a
	// cluster has for all its nodes. Only the command line takes precedence over those.
	Shared func(*Broker) (settings map[string]string, origin string, err error)
	// Override, if not nil, receives the configuration from the sources above and returns settings
	// that take precedence, or nil. An empty value unsets a key that has no listener prefix.
	Override func(*Broker) (settings map[string]string, origin string, err error)
	// Membership is like Override, but applies before it, and leaves the security settings dynamic.
	// If it returns settings, the node is a member of a cluster.
	Membership func(*Broker) (settings map[string]string, origin string, err error)
}

// OutOfTheBox holds the startup defaults of a broker without a configuration file. The variable
// ONCELOG_DEFAULTS names a file that replaces them, and that applies even with a configuration
// file.
const OutOfTheBox = "listeners=PLAINTEXT://127.0.0.1:9092\nlog.dirs=./data\nnode.id=1\n" +
	"group.initial.rebalance.delay.ms=0\n"

// rank orders the sources of static settings. The highest wins.
type rank int8

const (
	fromDefaults rank = iota
	fromFile
	fromEnv
	fromCommandLine
)

// entry is a static setting before validation.
type entry struct {
	value  string
	origin string // for messages: a file and line, or a variable
	rank   rank
	err    error // why a variable in value could not be resolved
}

// loader holds the state of one Load.
type loader struct {
	options   LoadOptions
	env       map[string]string
	entries   map[string]entry
	literal   map[string]string // the same sources parsed strictly; see keepFormatted
	alternate *Listener
	report    Report

	initialUsers []User
	member       bool // LoadOptions.Membership has returned settings
}

// Load reads the defaults, the file, the environment and the command line, in that order. Later
// sources override earlier ones. An invalid setting is reported as an *Error.
func Load(o LoadOptions) (*Broker, Report, error) {
	l := &loader{
		options: o, env: map[string]string{}, entries: map[string]entry{},
		literal: map[string]string{},
	}
	for _, e := range o.Env {
		name, value, _ := strings.Cut(e, "=")
		l.env[name] = value
	}
	b, err := l.load()
	return b, l.report, withOrigin(err, l.entries)
}

func (l *loader) load() (*Broker, error) {
	for _, read := range []func() error{l.readFiles, l.readEnv, l.readCommandLine} {
		if err := read(); err != nil {
			return nil, err
		}
	}
	if err := l.expandDirs(); err != nil {
		return nil, err
	}
	l.expandVariables()
	l.resolveSynonyms()
	l.keepFormatted()
	if err := cmp.Or(l.deriveListeners(), l.deriveSecurity()); err != nil {
		return nil, err
	}
	return l.resolveWithOverride()
}

// readFiles reads the startup defaults and the configuration file.
func (l *loader) readFiles() error {
	name := cmp.Or(l.options.File, l.env["ONCELOG_CONFIG"])
	if dir := l.env["KAFKA_MOUNTED_CONF_DIR"]; name == "" && dir != "" {
		name = filepath.Join(dir, "server.properties")
		if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
			l.warnf("KAFKA_MOUNTED_CONF_DIR: there is no %s", name)
			name = ""
		}
	}
	if defaults := l.env["ONCELOG_DEFAULTS"]; defaults != "" {
		if err := l.readFile(defaults, fromDefaults); err != nil {
			return err
		}
	} else if name == "" {
		for _, line := range logicalLines(OutOfTheBox) {
			key, value, _ := splitProperty(line.text)
			l.entries[key] = entry{value: value, origin: "default without a file"}
			l.literal[key] = value
		}
	}
	if name == "" {
		return nil
	}
	return l.readFile(name, fromFile)
}

func (l *loader) readCommandLine() error {
	for _, s := range l.options.Set {
		key, value, ok := strings.Cut(s, "=")
		key = strings.TrimSpace(key)
		if !ok || key == "" {
			if name, _, _ := splitProperty(s); isSecret(canonicalKey(name)) {
				s = name + " " + hidden
			}
			return &Error{Key: "--set", Value: s, Reason: "not a setting", Allowed: "key=value"}
		}
		l.literal[key] = value
		key = canonicalKey(key)
		l.entries[key] = entry{
			value: unquoteValue(key, value), origin: "command line", rank: fromCommandLine,
		}
	}
	return nil
}

// given reports whether the user set key.
func (l *loader) given(key string) bool { return l.entries[key].rank > fromDefaults }

// resolveSynonyms drops a key if a source of higher rank sets its synonym.
func (l *loader) resolveSynonyms() {
	node := l.entries["node.id"]
	broker := l.entries["broker.id"]
	switch {
	case node.rank > broker.rank:
		delete(l.entries, "broker.id")
	case broker.rank > node.rank && !strings.HasPrefix(broker.value, "-"):
		delete(l.entries, "node.id")
	}
	if l.given("log.dir") && !l.given("log.dirs") {
		delete(l.entries, "log.dirs")
	}
}

func (l *loader) warnf(format string, args ...any) {
	l.report.Warnings = append(l.report.Warnings, printable(fmt.Sprintf(format, args...)))
}
