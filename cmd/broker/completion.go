package main

import (
	"flag"
	"fmt"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/security/setup"
)

// completionScripts pass the words before the cursor to "completion --words". They fall back to
// file names if no candidate matches.
var completionScripts = map[string]string{
	"bash": `_PROGRAM() {
	local IFS=$'\n' words
	words=$("$1" completion --words -- "${COMP_WORDS[@]:1:COMP_CWORD-1}")
	[[ $2 == -* || $words != -* ]] || words=
	COMPREPLY=($(compgen -W "$words" -- "$2"))
	[[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace
}
complete -o default -F _PROGRAM PROGRAM
`,
	"zsh": `#compdef PROGRAM
_PROGRAM() {
	local -a found=(${(f)"$($words[1] completion --words -- ${words[2,CURRENT-1]})"})
	[[ $PREFIX == -* ]] || found=(${found:#-*})
	compadd -S '' -- ${(M)found:#*=} || compadd -- $found || _files
}
if [[ $funcstack[1] == _PROGRAM ]]; then _PROGRAM; else compdef _PROGRAM PROGRAM; fi
`,
	"fish": `complete -c PROGRAM -a '(PROGRAM completion --words -- (commandline -opc)[2..])'
`,
}

func completionCommand() command {
	return command{
		name:    "completion",
		usage:   "bash|zsh|fish",
		summary: "print a script for shell completion",
		details: "Example:\n    source <(PROGRAM completion bash)",
		setup: func(p *process, fs *flag.FlagSet) func([]string) int {
			words := fs.Bool("words", false,
				"list completions for the arguments; used by the scripts")
			return func(args []string) int {
				switch {
				case *words:
					fmt.Fprintln(p.stdout, strings.Join(p.completions(args), "\n"))
				case len(args) == 1 && completionScripts[args[0]] != "":
					fmt.Fprint(p.stdout,
						strings.ReplaceAll(completionScripts[args[0]], "PROGRAM", p.name))
				default:
					return p.usageError("expected bash, zsh or fish")
				}
				return 0
			}
		},
	}
}

// completions returns the words that can follow args.
func (p *process) completions(args []string) (words []string) {
	line := strings.Join(args, " ") + " "
	switch {
	case len(args) == 0 || line == "help ":
		words = commandWords()
	case strings.HasSuffix(line, "--set ") || strings.HasSuffix(line, "--override "):
		for _, key := range brokerKeys() {
			words = append(words, key+"=")
		}
		return words
	case line == "config get ":
		return brokerKeys()
	case strings.HasSuffix(line, " --format "):
		return setup.Formats
	case len(args) == 2 && slices.ContainsFunc(commands(),
		func(c command) bool { return c.name == args[0] && c.usage == ruleUsage }):
		return setup.Actions()
	}
	if impliesServe(args) {
		line = "serve "
	}
	var flags []string // of the longest command that matches
	for _, c := range slices.Concat(commands(), scriptCommands()) {
		if rest, ok := strings.CutPrefix(c.name, line); ok {
			words = append(words, rest)
		} else if strings.HasPrefix(line, c.name+" ") {
			fs, _ := p.bind(c)
			flags = flagNames(fs)
		}
	}
	return append(words, flags...)
}

// brokerKeys returns the keys that have an effect.
func brokerKeys() (keys []string) {
	for _, d := range slices.Concat(config.BrokerDefs(), config.OwnDefs()) {
		if d.Use == config.Used {
			keys = append(keys, d.Name)
		}
	}
	return keys
}
