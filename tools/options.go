package tools

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/spelling"
)

// options is a parsed command line.
type options struct {
	given []option // in order, by their main names
	args  []string // the arguments that are not options
}

type option struct{ name, value string }

// parseOptions parses args against the options that help defines. A definition is a line that
// begins with two spaces and a dash, up to the next two spaces:
//
//	--flag
//	-a, --alias, --name VALUE   the last name is the main one
//	--name [VALUE]              the value is optional
//	--name VALUE...             the option may be repeated
//	--name N                    an int32; MS is one that is not negative, LONG an int64
//
// As in Kafka, one dash is equivalent to two, and a value follows "=" or is the next argument.
func parseOptions(help string, args []string) (options, error) {
	var o options
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if !strings.HasPrefix(arg, "-") {
			o.args = append(o.args, arg)
			continue
		}
		typed, value, inline := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		name, kind := definition(help, typed)
		optional := strings.HasPrefix(kind, "[")
		switch {
		case name == "" && (typed == "zookeeper" || typed == "broker-list"):
			return o, usagef(
				"%s is not a recognized option; use --bootstrap-server with a broker's address",
				typed)
		case name == "":
			known := regexp.MustCompile(`--[a-z.-]*[a-z]`).FindAllString(help, -1)
			return o, usagef("%s is not a recognized option%s",
				typed, spelling.Hint("--"+typed, known))
		case kind == "" && inline:
			return o, usagef("Option %s does not take an argument", typed)
		case kind == "" || inline:
		case optional && (len(args) == 0 || strings.HasPrefix(args[0], "-")):
		case len(args) == 0:
			return o, usagef("Option %s requires an argument", typed)
		default:
			value = args[0]
			args = args[1:]
		}
		if kind != "" && !strings.HasSuffix(kind, "...") && o.has(name) {
			return o,
				usagef("Found multiple arguments for option %s, but you asked for only one",
					typed)
		}
		if !validValue(kind, value) {
			return o, usagef("Cannot parse argument '%s' of option %s", value, typed)
		}
		o.given = append(o.given, option{name, value})
	}
	return o, nil
}

// definition returns an option's main name and the placeholder of its value, if help defines it.
func definition(help, typed string) (name, kind string) {
	for line := range strings.Lines(help) {
		if !strings.HasPrefix(line, "  -") {
			continue
		}
		head, _, _ := strings.Cut(strings.TrimSpace(line), "  ")
		found := false
		for spelling := range strings.SplitSeq(head, ", ") {
			name, kind, _ = strings.Cut(strings.TrimLeft(spelling, "-"), " ")
			found = found || name == typed
		}
		if found {
			return name, kind
		}
	}
	return "", ""
}

func validValue(kind, value string) bool {
	var err error
	switch kind {
	case "N":
		_, err = strconv.ParseInt(value, 10, 32)
	case "MS":
		_, err = strconv.ParseUint(value, 10, 31)
	case "LONG":
		_, err = strconv.ParseInt(value, 10, 64)
	}
	return err == nil
}

func (o *options) values(name string) []string {
	var values []string
	for _, g := range o.given {
		if g.name == name {
			values = append(values, g.value)
		}
	}
	return values
}

func (o *options) has(name string) bool { return o.values(name) != nil }

func (o *options) value(name string) string { return strings.Join(o.values(name), ",") }

// number returns the value of a numeric option, which parseOptions has checked.
func (o *options) number(name string, fallback int64) int64 {
	if n, err := strconv.ParseInt(o.value(name), 10, 64); err == nil {
		return n
	}
	return fallback
}

// among returns the space-separated names that appear on the command line.
func (o *options) among(names string) []string {
	return slices.DeleteFunc(strings.Fields(names), func(name string) bool { return !o.has(name) })
}

// require fails unless all of the space-separated names were given.
func (o *options) require(names string) error {
	for name := range strings.FieldsSeq(names) {
		if !o.has(name) {
			return usagef(`Missing required argument "[%s]"`, name)
		}
	}
	return nil
}

// exclusive fails if more than one of the space-separated names was given.
func (o *options) exclusive(names string) error {
	if given := o.among(names); len(given) > 1 {
		return conflict(given[0], given[1])
	}
	return nil
}

// allowOnly rejects every option except action, the common options and those in allowed.
func (o *options) allowOnly(action, allowed string) error {
	names := append(strings.Fields(allowed+" bootstrap-server command-config profile"), action)
	for _, g := range o.given {
		if !slices.Contains(names, g.name) {
			return conflict(g.name, action)
		}
	}
	return nil
}

func conflict(a, b string) error {
	return usagef(`Option "[%s]" can't be used with option "[%s]"`, a, b)
}

// parseIDs parses a list of partition or broker ids.
func parseIDs(list, separator string) ([]int32, error) {
	var ids []int32
	for s := range strings.SplitSeq(list, separator) {
		id, err := strconv.ParseUint(strings.TrimSpace(s), 10, 31)
		if err != nil {
			return nil,
				usagef("'%s' is not a list of numbers separated by '%s'", list, separator)
		}
		ids = append(ids, int32(id))
	}
	return ids, nil
}
