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

// LoadOptions says where Load reads from. The zero value is the broker's configuration out of the box.
type LoadOptions struct {
	// File is the path of a properties file. If it is empty, the variable ONCELOG_CONFIG or
	// KAFKA_MOUNTED_CONF_DIR may name one.
	File  string
	Env   []string  // NAME=value, as os.Environ gives them
	Set   []string  // key=value, as given on the command line
	Stdin io.Reader // if not nil, what the file "-" holds
}

// OutOfTheBox is the start-up defaults of a broker without a file. The variable ONCELOG_DEFAULTS
// names a file that replaces them, and that applies below a configuration file too.
const OutOfTheBox = "listeners=PLAINTEXT://127.0.0.1:9092\nlog.dirs=./data\nnode.id=1\n" +
	"group.initial.rebalance.delay.ms=0\n"

// rank orders the sources of static settings; the higher wins.
type rank int8

const (
	fromDefaults rank = iota
	fromFile
	fromEnv
	fromCommandLine
)

// entry is a static setting that is not checked yet.
type entry struct {
	value  string
	origin string // in words: a file and line, a variable
	rank   rank
	err    error // why a variable in value could not be resolved
}

// loader holds the state of one Load.
type loader struct {
	options   LoadOptions
	env       map[string]string
	entries   map[string]entry
	literal   map[string]string // the same sources read without conventions; see keepFormatted
	alternate *Listener
	report    Report
}

// Load reads a configuration: defaults, then the file, then the environment, then the settings of the command line; the later wins.
// Errors are *Error, or those of reading the file.
func Load(o LoadOptions) (*Broker, Report, error) {
	l := &loader{options: o, env: map[string]string{}, entries: map[string]entry{}, literal: map[string]string{}}
	for _, e := range o.Env {
		name, value, _ := strings.Cut(e, "=")
		l.env[name] = value
	}
	b, err := l.load()
	return b, l.report, locate(err, l.entries)
}

func (l *loader) load() (*Broker, error) {
	for _, read := range []func() error{l.readFiles, l.readEnv, l.readCommandLine} {
		if err := read(); err != nil {
			return nil, err
		}
	}
	l.expandVariables()
	l.settleSynonyms()
	l.keepFormatted()
	if err := l.settleAddresses(); err != nil {
		return nil, err
	}
	return l.resolve()
}

// readFiles reads the start-up defaults and the configuration file.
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
			l.entries[key], l.literal[key] = entry{value: value, origin: "default without a file"}, value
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
		if key = strings.TrimSpace(key); !ok || key == "" {
			return &Error{Key: "--set", Value: s, Reason: "not a setting", Allowed: "key=value"}
		}
		l.literal[key] = value
		key = canonicalKey(key)
		l.entries[key] = entry{value: unquoteValue(key, value), origin: "command line", rank: fromCommandLine}
	}
	return nil
}

// given reports whether the user set key.
func (l *loader) given(key string) bool { return l.entries[key].rank > fromDefaults }

// settleSynonyms lets a key win over another name for the same setting in a weaker source.
func (l *loader) settleSynonyms() {
	node, broker := l.entries["node.id"], l.entries["broker.id"]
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

func lower(s string) string { return strings.ToLower(s) }
