//lint:file-ignore ST1005 Clients see these messages, which match Kafka's.

package config

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// rule restricts the values of a key beyond its type. The zero rule allows every value.
type rule struct {
	allowed        string // description that follows the type's; a leading "=" replaces the type's
	check          func(name string, v value) error
	choices        []string // the values or list elements allowed; nil if they can't be enumerated
	keepDuplicates bool     // keep duplicate list elements
}

func invalid(name, text, reason string) error {
	return fmt.Errorf("Invalid value %s for configuration %s: %s", text, name, reason)
}

// Allowed describes the valid values of the key, for error messages.
func (d *Def) Allowed() string {
	words := [...]string{
		Boolean:  "true or false",
		String:   "a string",
		Int:      "an integer",
		Short:    "a short integer",
		Long:     "a long integer",
		Double:   "a number",
		List:     "a comma-separated list",
		Class:    "a class name",
		Password: "a string",
	}
	if whole, ok := strings.CutPrefix(d.check.allowed, "="); ok {
		return whole
	}
	return strings.TrimSuffix(words[d.Type]+" "+d.check.allowed, " ")
}

func formatBound(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

func atLeast(low float64) rule {
	return rule{
		allowed: "of at least " + formatBound(low),
		check: func(name string, v value) error {
			if v.number() < low {
				return invalid(name, v.text, "Value must be at least "+formatBound(low))
			}
			return nil
		},
	}
}

func between(low, high float64) rule {
	allowed := "from " + formatBound(low) + " to " + formatBound(high)
	return rule{allowed: allowed, check: func(name string, v value) error {
		if n := v.number(); n > high {
			return invalid(name, v.text, "Value must be no more than "+formatBound(high))
		}
		return atLeast(low).check(name, v)
	}}
}

var gzipLevel = rule{
	allowed: "from 1 to 9, or -1",
	check: func(name string, v value) error {
		if v.i != -1 && (v.i < 1 || v.i > 9) {
			return invalid(name, v.text, "Value must be between 1 and 9 or equal to -1")
		}
		return nil
	},
}

func oneOf(values ...string) rule {
	all := strings.Join(values, ", ")
	return rule{
		allowed: "=one of " + all,
		choices: values,
		check: func(name string, v value) error {
			if !slices.Contains(values, v.text) {
				return invalid(name, v.text, "String must be one of: "+all)
			}
			return nil
		},
	}
}

func oneOfAnyCase(values ...string) rule {
	all := strings.Join(values, ", ")
	allowed := "=one of " + all + ", in any case"
	return rule{allowed: allowed, check: func(name string, v value) error {
		matches := func(s string) bool { return strings.EqualFold(s, v.text) }
		if !slices.ContainsFunc(values, matches) {
			return invalid(name, v.text, "String must be one of (case insensitive): "+all)
		}
		return nil
	}}
}

var nonEmpty = rule{
	allowed: "that is not empty",
	check: func(name string, v value) error {
		if v.text == "" {
			return invalid(name, v.text, "String must be non-empty")
		}
		return nil
	},
}

// listOf allows a possibly empty list of the given values. Without arguments, it allows any
// non-empty element.
func listOf(values ...string) rule {
	all := strings.Join(values, ", ")
	r := rule{allowed: "of " + all, choices: values, check: func(name string, v value) error {
		for _, e := range v.list {
			switch {
			case e == "":
				return fmt.Errorf("Configuration '%s' values must not be empty.", name)
			case len(values) > 0 && !slices.Contains(values, e):
				return invalid(name, e, "String must be one of: "+all)
			}
		}
		return nil
	}}
	if len(values) == 0 {
		r.allowed = ""
	}
	return r
}

func nonEmptyListOf(values ...string) rule {
	r := listOf(values...)
	elements := r.check
	valid := "any non-empty value"
	if len(values) > 0 {
		valid = "[" + strings.Join(values, ", ") + "]"
	}
	r.allowed = strings.TrimSpace(r.allowed + " that is not empty")
	r.check = func(name string, v value) error {
		if len(v.list) == 0 {
			return fmt.Errorf("Configuration '%s' must not be empty. Valid values include: %s",
				name, valid)
		}
		return elements(name, v)
	}
	return r
}

var throttledPattern = regexp.MustCompile(`^\d+:\d+$`)

var throttledReplicas = rule{
	allowed: "of partition:broker, or *",
	check: func(name string, v value) error {
		if len(v.list) == 1 && v.list[0] == "*" {
			return nil
		}
		for _, e := range v.list {
			if e != "" && !throttledPattern.MatchString(e) {
				return invalid(name, "["+strings.Join(v.list, ", ")+"]",
					name+" must be the literal '*' or a list of replicas in the following format: "+
						"[partitionId]:[brokerId],[partitionId]:[brokerId],...")
			}
		}
		return nil
	},
	keepDuplicates: true,
}

var endpointPattern = regexp.MustCompile(`^(?:\[([0-9a-fA-F:.%]+)\]|([^:\[\]]*)):(\d+)$`)

// splitEndpoint parses host:port or [IPv6 address]:port.
func splitEndpoint(s string) (host string, port int32, ok bool) {
	m := endpointPattern.FindStringSubmatch(s)
	if m == nil {
		return "", 0, false
	}
	n, err := strconv.ParseUint(m[3], 10, 16)
	return m[1] + m[2], int32(n), err == nil
}

var bootstrapServers = rule{
	allowed: "of host:port",
	check: func(name string, v value) error {
		for _, e := range v.list {
			if host, _, ok := splitEndpoint(e); !ok || host == "" {
				return fmt.Errorf(
					"Failed to parse host name from %s for the configuration %s. Each "+
						"entry should be in the form \"{host}:{port}\"", e, name)
			}
		}
		return nil
	},
}

var voters = rule{
	allowed: "of id@host:port",
	check: func(name string, v value) error {
		for _, e := range v.list {
			if _, _, ok := splitVoter(e); !ok {
				return fmt.Errorf(
					"Invalid configuration value for %s. Each entry should be in the "+
						"form `{id}@{host}:{port}`.", name)
			}
		}
		return nil
	},
}

func splitVoter(s string) (id int32, endpoint string, ok bool) {
	before, endpoint, ok := strings.Cut(s, "@")
	if !ok {
		return 0, "", false
	}
	n, err := strconv.ParseInt(before, 10, 32)
	_, _, ok = splitEndpoint(endpoint)
	return int32(n), endpoint, ok && err == nil && n >= 0
}

var collectorURL = rule{
	allowed: "=an http or https URL without a password, env, or nothing",
	check: func(name string, v value) error {
		u, err := url.Parse(v.text)
		switch {
		case v.text == "" || v.text == "env":
		case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
			return invalid(name, v.text, "Expected a URL such as http://collector:4318")
		case u.User != nil:
			return invalid(name, u.Redacted(), "Put credentials in OTEL_EXPORTER_OTLP_HEADERS")
		}
		return nil
	},
}

var registryURL = rule{
	allowed: "=an HTTP or HTTPS address, or nothing",
	check: func(name string, v value) error {
		switch u, err := url.Parse(v.text); {
		case v.text == "":
		case strings.Contains(v.text, "@"):
			return invalid(name, "[hidden]",
				"Put the login in http.console.schema.registry.user.info")
		case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
			strings.Contains(v.text, ","):
			return invalid(name, v.text, "Expected one address with http:// or https://")
		}
		return nil
	},
}

var hostPort = rule{
	allowed: "=host:port, or nothing",
	check: func(name string, v value) error {
		if v.text == "" {
			return nil
		}
		_, port, err := net.SplitHostPort(v.text)
		if err == nil {
			_, err = strconv.ParseUint(port, 10, 16)
		}
		if err != nil {
			return invalid(name, v.text, "Expected host:port")
		}
		return nil
	},
}

var clusterIDPattern = regexp.MustCompile(`^[\w.=+/-]{0,255}$`)

var clusterID = rule{
	allowed: "=up to 255 letters, digits and _.=+/-",
	check: func(name string, v value) error {
		if !clusterIDPattern.MatchString(v.text) {
			return invalid(name, v.text, "Not a cluster id")
		}
		return nil
	},
}

var durationPattern = regexp.MustCompile(`(?i)^by_duration:P(?:\d+D)?` +
	`(?:T(?:\d+H)?(?:\d+M)?(?:\d+(?:[.,]\d{0,9})?S)?)?$`)

var offsetReset = rule{
	allowed: "=latest, earliest, or by_duration:PnDTnHnMn.nS",
	check: func(name string, v value) error {
		if v.text != "latest" && v.text != "earliest" && !durationPattern.MatchString(v.text) {
			return invalid(name, v.text,
				fmt.Sprintf("Invalid value `%s` for configuration %s. The value must be either "+
					"'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
					v.text, name))
		}
		return nil
	},
}

var pushInterval = rule{
	allowed: "from 100 to 3600000",
	check: func(name string, v value) error {
		if v.i < 100 || v.i > 3600000 {
			return fmt.Errorf(
				"Invalid value %s for %s, interval must be between 100 and 3600000 (1 hour)",
				v.text, name)
		}
		return nil
	},
}

var clientMatch = rule{
	allowed: "of property=pattern",
	check: func(_ string, v value) error {
		_, err := parseClientMatch(v.list)
		return err
	},
}
