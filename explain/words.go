package explain

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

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

// span returns a duration in its largest unit that gives at least two.
func span(d time.Duration) string {
	switch d = max(d, 0); {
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

var plainWord = regexp.MustCompile(`^[\w./:,@+-][\w./:=,@+-]*$`)

// shellWord returns s as one word of a shell command, in printable characters.
func shellWord(s string) string {
	hidden := func(r rune) bool { return !strconv.IsPrint(r) || r == utf8.RuneError }
	if plainWord.MatchString(s) {
		return s
	} else if !strings.ContainsFunc(s, hidden) {
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	// Quotes are escaped too, so that a shell without $'...' still reads one word.
	var b strings.Builder
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || c == '\'' || c == '\\' {
			fmt.Fprintf(&b, `\%03o`, c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// command returns a line that runs a subcommand against this cluster. name is its argument, or "".
// flags alternate between an option and its value, which is "" if it has none. The result is "" if
// a word holds a NUL, which no argument can.
func (o Options) command(subcommand, name string, flags ...string) string {
	words := append([]string{o.Program}, strings.Fields(subcommand)...)
	dashed := strings.HasPrefix(name, "-")
	if name != "" && !dashed {
		words = append(words, name)
	}
	flags = append(flags, "--bootstrap-server", o.Server)
	if o.CommandConfig != "" {
		flags = append(flags, "--command-config", o.CommandConfig)
	}
	for i := 0; i < len(flags); i += 2 {
		switch option, value := flags[i], flags[i+1]; {
		case value == "":
			words = append(words, option)
		case value[0] == '-':
			words = append(words, option+"="+value)
		default:
			words = append(words, option, value)
		}
	}
	if dashed {
		words = append(words, "--", name)
	}
	for i, word := range words {
		if strings.Contains(word, "\x00") {
			return ""
		}
		words[i] = shellWord(word)
	}
	return strings.Join(words, " ")
}

// move returns the command that moves the group's offset in a partition, or in all of its topic if
// the index is negative.
func (f *facts) move(p survey.TopicPartition, to string) string {
	flags := []string{"--to", to, "--topic", p.Topic}
	if p.Partition >= 0 {
		flags = append(flags, "--partition", text("%d", p.Partition))
	}
	return f.command("groups move", f.name, append(flags, "--execute", "")...)
}

func wholeTopic(name string) survey.TopicPartition {
	return survey.TopicPartition{Topic: name, Partition: -1}
}
