package kclient

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Properties are the settings of a client, reader or formatter. Reading a key removes it, so what
// is left at the end had no effect. The first error is kept in Err.
type Properties struct {
	Values map[string]string
	Err    error

	Warnings []string
	OfNode   bool // the file is a node's, so most keys are not meant for a client
}

// Failf records a mistake in the properties, unless one is already recorded.
func (p *Properties) Failf(format string, args ...any) {
	p.Err = cmp.Or(p.Err, Usagef(format, args...))
}

// Text returns the value of key, or fallback if it is not set.
func (p *Properties) Text(key, fallback string) string {
	value, ok := p.Values[key]
	if !ok {
		return fallback
	}
	delete(p.Values, key)
	return value
}

// Choice returns which of the choices key is set to, ignoring case. The first is the default.
func (p *Properties) Choice(key string, choices ...string) string {
	value := strings.TrimSpace(p.Text(key, choices[0]))
	for _, choice := range choices {
		if strings.EqualFold(value, choice) {
			return choice
		}
	}
	p.Failf("%s=%s is not supported; use %s", key, value, strings.Join(choices, " or "))
	return choices[0]
}

// Number is like Text for a number that is not negative.
func (p *Properties) Number(key string, fallback int32) int32 {
	value := strings.TrimSpace(p.Text(key, fmt.Sprint(fallback)))
	n, err := strconv.ParseUint(value, 10, 31)
	if err != nil {
		p.Failf("Invalid value %s for configuration %s: expected a number from 0 to 2147483647",
			value, key)
	}
	return int32(n)
}

// Duration is like Text for a number of milliseconds.
func (p *Properties) Duration(key string, fallback time.Duration) time.Duration {
	return time.Duration(p.Number(key, Millis(fallback))) * time.Millisecond
}

// Millis returns d in the protocol's unit.
func Millis(d time.Duration) int32 { return int32(d.Milliseconds()) }

// Flag is like Text for true or false.
func (p *Properties) Flag(key string, fallback bool) bool {
	return p.Choice(key, fmt.Sprint(fallback), fmt.Sprint(!fallback)) == "true"
}

// Reject records an error if any of the keys is set. Ignoring them would change the result.
func (p *Properties) Reject(keys ...string) {
	for _, key := range keys {
		if p.Text(key, "") != "" {
			p.Failf("The property %s is not supported", key)
		}
	}
}
