package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// An environmentFile is a file of variables, as systemd reads it. systemd repairs nothing, and
// drops what it cannot read.
type environmentFile struct {
	variables []string
	flaw      error // the first place that systemd reads differently than it looks
	loss      error // set if that costs a setting of the broker
}

const byteOrderMark = "\xef\xbb\xbf"

var (
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	// ownLine matches a line that looks as if it set a variable of the broker.
	ownLine = regexp.MustCompile(`^[^\w#;]*(?:export\s+)?((?:KAFKA|ONCELOG|AWS)_\w+)\s*=`)
	// scriptVariable matches the variables that are meant for Java or for Kafka's scripts.
	scriptVariable = regexp.MustCompile(`^KAFKA_((.*_)?OPTS|DEBUG|HOME|VERSION|JMX_.*)$`)
)

// An environmentParser follows parse_env_file of systemd.
type environmentParser struct {
	name, text string
	at         int
	flaws      map[int]error // by the line at which their entry starts
	first      error
}

func (r *environmentParser) line() int { return 1 + strings.Count(r.text[:r.at], "\n") }

func (r *environmentParser) note(line int, problem string) error {
	err := fmt.Errorf("%s, line %d: %s", r.name, line, problem)
	r.flaws[line] = err
	r.first = cmp.Or(r.first, err)
	return err
}

// until moves to the next of some characters, or to the end, and returns what it has passed.
func (r *environmentParser) until(characters string) string {
	start := r.at
	for r.at < len(r.text) && strings.IndexByte(characters, r.text[r.at]) < 0 {
		r.at++
	}
	return r.text[start:r.at]
}

// take moves past the next character if it is one of some, and returns it.
func (r *environmentParser) take(characters string) string {
	if r.at == len(r.text) || strings.IndexByte(characters, r.text[r.at]) < 0 {
		return ""
	}
	r.at++
	return r.text[r.at-1 : r.at]
}

// value reads what follows the equals sign. Quotes count only before any unquoted text.
func (r *environmentParser) value() (value string, closed bool) {
	for {
		switch r.take(" \t'\"") {
		case "":
			return value + r.unquoted(), true
		case "'":
			value += r.until("'")
			if r.take("'") == "" {
				return value, false
			}
		case `"`:
			value += r.doubleQuoted()
			if r.take(`"`) == "" {
				return value, false
			}
		}
	}
}

func (r *environmentParser) doubleQuoted() string {
	value := r.until(`"\`)
	for r.take(`\`) != "" {
		if r.take("\n") == "" {
			value += cmp.Or(r.take("\"\\`$"), `\`)
		}
		value += r.until(`"\`)
	}
	return value
}

func (r *environmentParser) unquoted() (value string) {
	for {
		part := r.until("\\\r\n")
		if r.take(`\`) == "" {
			return value + strings.TrimRight(part, " \t")
		}
		value += part
		if r.take("\r\n") == "" {
			value += r.take("\\ \t")
		}
	}
}

// comment reads the rest of a comment. Only before version 254 does systemd continue it after a
// backslash, so the next line must not depend on that.
func (r *environmentParser) comment() {
	line := r.line()
	text := r.until("\r\n")
	if (len(text)-len(strings.TrimRight(text, `\`)))%2 == 0 || r.take("\n") == "" {
		return
	}
	next, _, _ := strings.Cut(r.text[r.at:], "\n")
	if key, _, _ := strings.Cut(next, "="); variableName.MatchString(strings.TrimSpace(key)) {
		r.note(line, "systemd may take the next line for a part of this comment: remove the "+
			"backslash at its end")
	}
}

// entries returns the variables by their line. fatal is set if systemd drops them all.
func (r *environmentParser) entries() (variables []string, lines []int, fatal error) {
	for r.at < len(r.text) {
		if r.take(" \t\r\n") != "" {
			continue
		}
		if r.take("#;") != "" {
			r.comment()
			continue
		}
		line := r.line()
		key := strings.TrimRight(r.until("=\r\n"), " \t")
		if r.take("=") == "" {
			continue
		}
		value, closed := r.value()
		switch {
		case !utf8.ValidString(key + "=" + value):
			fatal = cmp.Or(fatal, r.note(line, "this is not UTF-8, so systemd ignores the whole "+
				"file: save it as UTF-8"))
		case !closed:
			r.note(line, "a quote is not closed, so systemd takes the rest of the file for this "+
				"value: close it")
		case strings.HasPrefix(key, "export ") || strings.HasPrefix(key, "export\t"):
			r.note(line, `systemd ignores a line with "export": remove that word`)
		case !variableName.MatchString(key) && r.flaws[line] == nil:
			r.note(line, "systemd ignores this line: write it as NAME=value, with only letters, "+
				"digits and _ in the name")
		}
		if variableName.MatchString(key) {
			variables = append(variables, key+"="+value)
			lines = append(lines, line)
		}
	}
	return variables, lines, fatal
}

// parseEnvironment reads the raw bytes of the file with that name.
func parseEnvironment(name string, data []byte) (f environmentFile) {
	r := environmentParser{name: name, text: string(data), flaws: map[int]error{}}
	var fatal error
	if before, _, found := strings.Cut(r.text, "\x00"); found {
		fatal = r.note(1+strings.Count(before, "\n"), "there is a NUL byte, as in UTF-16, so "+
			"systemd ignores the whole file: save it as UTF-8")
	} else if strings.HasPrefix(r.text, byteOrderMark) {
		r.note(1, "systemd ignores a line that starts with a byte order mark: save the file as "+
			"UTF-8 without one")
	}
	var lines []int
	if fatal == nil {
		f.variables, lines, fatal = r.entries()
	}
	if fatal != nil {
		f.variables = nil
		lines = nil
	}
	for i, text := range strings.Split(strings.ReplaceAll(r.text, "\x00", ""), "\n") {
		own := ownLine.FindStringSubmatch(text)
		if own == nil || slices.Contains(lines, i+1) {
			continue
		}
		cause := cmp.Or(fatal, r.flaws[i+1])
		if earlier, _ := slices.BinarySearch(lines, i+1); cause == nil && earlier > 0 {
			cause = r.flaws[lines[earlier-1]]
		}
		if cause == nil {
			cause = r.note(i+1, "systemd takes this for a part of an earlier line: close the "+
				"quote there, or remove the backslash at its end")
		}
		if f.loss == nil && strings.HasPrefix(own[1], "KAFKA_") &&
			!scriptVariable.MatchString(own[1]) {
			f.loss = fmt.Errorf("%w; the broker would lack %s", cause, own[1])
		}
	}
	f.flaw = cmp.Or(f.loss, r.first)
	return f
}
