package main

import (
	"context"
	"errors"
	"flag"
	"slices"
	"strings"

	"oncelog/survey"
)

// synonyms maps the other number of a noun to its command.
var synonyms = map[string]string{
	"topics": "topic", "profiles": "profile", "users": "user", "queues": "queue",
	"group": "groups", "transaction": "transactions", "client": "clients",
}

// isConnectionFlag reports whether arg is a flag that chooses a broker and that serve lacks.
func isConnectionFlag(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return slices.Contains(strings.Fields("-b --bootstrap-server --command-config --profile"), name)
}

// regularize rewrites the accepted variants of a command line: connection flags before the
// command's words, a noun in the other number, and a plural without "list".
func regularize(args []string) []string {
	var words, flags []string
	whole := slices.Concat(namesOf(commands()), toolNames()) // the next word may be an argument
	for len(args) > 0 && (len(words) != 1 || !slices.Contains(whole, words[0])) {
		n := 2 - min(strings.Count(args[0], "="), 1)
		if isConnectionFlag(args[0]) && n <= len(args) {
			flags = append(flags, args[:n]...)
			args = args[n:]
		} else if len(words) < 2 && !strings.HasPrefix(args[0], "-") {
			words = append(words, args[0])
			args = args[1:]
		} else {
			break
		}
	}
	if len(words) > 0 && synonyms[words[0]] != "" {
		plural := strings.HasSuffix(words[0], "s")
		if plural && len(words) == 1 && !slices.ContainsFunc(args, isHelp) {
			words = append(words, "list")
		}
		words[0] = synonyms[words[0]]
	}
	if len(words) == 1 && len(args) > 0 && slices.Contains(whole, words[0]+" "+args[0]) {
		words = append(words, args[0])
		args = args[1:]
	}
	return slices.Concat(words, flags, args)
}

// verbOf returns a command that runs parent with a verb as its first argument.
func verbOf(parent command, verb, usage, summary string) command {
	return command{
		name: parent.name + " " + verb, usage: usage, summary: summary,
		details: `See "oncelog help ` + parent.name + `".`,
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			run := parent.setup(p, fs)
			return func(args []string) int { return run(append([]string{verb}, args...)) }
		},
	}
}

// An argumentError is a usage error that shows only once the command has connected.
type argumentError struct{ error }

// dropVerb returns the name in the arguments of a command of the form NOUN [NAME], or no name for
// "list". Something that is really named like a verb keeps its meaning. exists reports that.
func dropVerb(args []string, exists func(name string) bool) ([]string, error) {
	switch {
	case len(args) == 2 && args[0] == "describe":
		return args[1:], nil
	case len(args) > 1:
		return nil, argumentError{errors.New("expected one name, or none")}
	case len(args) == 0 || args[0] != "list" && args[0] != "describe" || exists(args[0]):
		return args, nil
	case args[0] == "describe":
		return nil, argumentError{errors.New("expected a name")}
	}
	return nil, nil
}

// groupExists returns the function for dropVerb. If the groups cannot be listed, the command
// itself reports why.
func groupExists(ctx context.Context, c survey.Cluster, only survey.GroupType) func(string) bool {
	return func(name string) bool {
		groups, _, _ := survey.ListGroups(ctx, c)
		return slices.Contains(groupIDs(ofType(groups, only)), name)
	}
}

// ofType keeps the groups of one type, or all if that is "".
func ofType(groups []survey.Group, only survey.GroupType) []survey.Group {
	return slices.DeleteFunc(groups,
		func(g survey.Group) bool { return only != "" && g.Type != only })
}

func groupIDs(groups []survey.Group) (ids []string) {
	for _, g := range groups {
		ids = append(ids, g.ID)
	}
	return ids
}
