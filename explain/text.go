package explain

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

var text = fmt.Sprintf

// quoted returns a name for a sentence.
func quoted(name string) string {
	if start := fmt.Sprintf("%.255s", name); start != name { // whole characters
		name = start + "…"
	}
	return strconv.Quote(name)
}

func partitionName(p survey.TopicPartition) string { return text("%s-%d", p.Topic, p.Partition) }

func who(clientID, host string) string {
	return text("%s at %s", quoted(clientID), strings.TrimPrefix(host, "/"))
}

func clientName(c *report.Client) string { return who(c.ID, c.Host) }

// span formats a duration in the largest unit of which it has at least two.
func span(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < 2*time.Second:
		return text("%d ms", d.Milliseconds())
	case d < 2*time.Minute:
		return text("%d s", d/time.Second)
	case d < 2*time.Hour:
		return text("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return text("%d h", d/time.Hour)
	}
	return text("%d days", d/(24*time.Hour))
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// A flag is an option of a command, with its value unless it is a switch.
type flag []string

// command returns a line that runs a subcommand against this cluster, with an argument unless name
// is nil. The result is "" if no line would act on exactly these names.
func (o Options) command(subcommand string, name *string, flags ...flag) string {
	if name == nil {
		return o.commandWith(subcommand, nil, flags...)
	}
	return o.commandWith(subcommand, []string{*name}, flags...)
}

// commandWith is like command, with any number of arguments.
func (o Options) commandWith(subcommand string, args []string, flags ...flag) string {
	words := append([]string{o.Program}, strings.Fields(subcommand)...)
	dashed := slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") })
	if !dashed {
		words = append(words, args...)
	}
	for _, f := range flags {
		// Kafka's tools trim blanks, and take an empty name for none and * for all.
		if value := f[len(f)-1]; value == "" || value != strings.TrimSpace(value) ||
			value == "*" || strings.HasSuffix(value, ":*") {
			return ""
		}
	}
	flags = append(flags, flag{"--bootstrap-server", o.Server})
	if o.CommandConfig != "" {
		flags = append(flags, flag{"--command-config", o.CommandConfig})
	}
	for _, f := range flags {
		if len(f) == 2 && strings.HasPrefix(f[1], "-") {
			f = flag{f[0] + "=" + f[1]}
		}
		words = append(words, f...)
	}
	if dashed {
		words = append(append(words, "--"), args...)
	}
	return prose.Command(words...)
}

// allow returns the command that grants one right, or "" if it would take a name for a pattern.
func (o Options) allow(principal, operation, kind, name string) string {
	user, ok := strings.CutPrefix(principal, "User:")
	if !ok || user == "*" || strings.HasPrefix(user, "User:") || strings.HasSuffix(name, "*") {
		return ""
	}
	// A topic needs its type only if it is named like an action or a type.
	_, notAction := kmsg.ParseACLOperation(name)
	_, notType := kmsg.ParseACLResourceType(name)
	if kind != "topic" || notAction == nil || notType == nil || strings.Contains(name, ":") {
		name = kind + ":" + name
	}
	return o.commandWith("allow", []string{user, strings.ToLower(operation), name})
}

// resetCommand returns the command that moves the group's offset in a partition, or in all of its
// topic if the index is negative.
func (f *facts) resetCommand(p survey.TopicPartition, to string) string {
	flags := []flag{{"--to", to}, {"--topic", p.Topic}}
	if p.Partition >= 0 {
		flags = append(flags, flag{"--partition", text("%d", p.Partition)})
	}
	return f.command("groups move", &f.name, append(flags, flag{"--execute"})...)
}

func wholeTopic(name string) survey.TopicPartition {
	return survey.TopicPartition{Topic: name, Partition: -1}
}
