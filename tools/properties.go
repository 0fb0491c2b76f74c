package tools

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/config"
)

// properties are the settings of a client, reader or formatter. Reading a key removes it, so what
// is left at the end had no effect. The first error is kept for command.finish.
type properties struct {
	values map[string]string
	err    error

	warnings []string
	ofNode   bool // the file is a node's, so most keys are not meant for a client
}

// properties reads the file named by one option, then the key=value pairs of another.
func (c *command) properties(fileOption, pairOption string) *properties {
	p := &properties{values: map[string]string{}}
	if c.has(fileOption) {
		read := config.ReadClientFile
		if slices.Contains([]string{"formatter-config", "reader-config", "add-config-file"},
			fileOption) {
			read = readLiteralFile // a separator may be a quote
		}
		values, err := read(c.value(fileOption))
		if err != nil {
			p.err = fmt.Errorf("--%s: %w", fileOption, err)
		}
		for _, key := range []string{"group.id", "client.id"} {
			if strings.HasPrefix(values[key], `"`) || strings.HasPrefix(values[key], "'") {
				c.notef("Warning: the quotes are part of %s=%s, as in Java.", key, values[key])
			}
		}
		maps.Copy(p.values, values)
	}
	for _, pair := range c.values(pairOption) {
		key, value, _ := strings.Cut(pair, "=")
		p.values[key] = value
	}
	return p
}

func readLiteralFile(name string) (map[string]string, error) {
	text, err := config.ReadText(name)
	if err != nil {
		return nil, err
	}
	return config.ClientProperties(text)
}

// finish returns p's first error, and warns about unread keys. They are not an error because one
// file commonly serves several kinds of client.
func (c *command) finish(p *properties) error {
	for _, warning := range p.warnings {
		c.notef("Warning: %s", warning)
	}
	if p.err == nil && len(p.values) > 0 && !p.ofNode {
		keys := sortedKeys(p.values)
		for i, key := range keys {
			if strings.Trim(p.values[key], "= ") == "" { // may be a password, or a PEM line
				keys[i] = "(one without a value)"
			}
		}
		c.notef("Warning: these properties have no effect in this tool: %s",
			strings.Join(slices.Compact(keys), ", "))
	}
	return p.err
}

func (p *properties) failf(format string, args ...any) {
	p.err = cmp.Or(p.err, usagef(format, args...))
}

func (p *properties) text(key, fallback string) string {
	value, ok := p.values[key]
	if !ok {
		return fallback
	}
	delete(p.values, key)
	return value
}

// choice returns which of the choices key is set to, ignoring case. The first is the default.
func (p *properties) choice(key string, choices ...string) string {
	value := strings.TrimSpace(p.text(key, choices[0]))
	for _, choice := range choices {
		if strings.EqualFold(value, choice) {
			return choice
		}
	}
	p.failf("%s=%s is not supported; use %s", key, value, strings.Join(choices, " or "))
	return choices[0]
}

func (p *properties) number(key string, fallback int32) int32 {
	value := strings.TrimSpace(p.text(key, fmt.Sprint(fallback)))
	n, err := strconv.ParseUint(value, 10, 31)
	if err != nil {
		p.failf("Invalid value %s for configuration %s: expected a number from 0 to 2147483647",
			value, key)
	}
	return int32(n)
}

func (p *properties) duration(key string, fallback time.Duration) time.Duration {
	return time.Duration(p.number(key, millis(fallback))) * time.Millisecond
}

func millis(d time.Duration) int32 { return int32(d.Milliseconds()) }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (p *properties) flag(key string, fallback bool) bool {
	return p.choice(key, fmt.Sprint(fallback), fmt.Sprint(!fallback)) == "true"
}

// override sets key to the value of an option, if that was given.
func (c *command) override(p *properties, key, option string) {
	if c.has(option) {
		p.values[key] = c.value(option)
	}
}

// reject records an error if any of the keys is set. Ignoring them would change the result.
func (p *properties) reject(keys ...string) {
	for _, key := range keys {
		if p.text(key, "") != "" {
			p.failf("The property %s is not supported", key)
		}
	}
}
