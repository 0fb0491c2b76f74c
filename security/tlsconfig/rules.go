package tlsconfig

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"oncelog/config"
)

const rulesKey = "ssl.principal.mapping.rules"

var (
	// ruleSyntax matches the first rule of a list.
	ruleSyntax = regexp.MustCompile(
		`^(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)`)
	// reference matches what is special in a Java replacement.
	reference = regexp.MustCompile(`\\.|\$\d+|\$\{\w+\}|\$`)
	// nestedClass matches Java's unions and intersections, which RE2 would read as other classes.
	nestedClass = regexp.MustCompile(`^(?:\\.|[^\\])*\[(?:\\.|[^\\\]])*(?:\[|&&)`)
)

// rule is one of ssl.principal.mapping.rules. The zero rule is DEFAULT.
type rule struct {
	whole      *config.Pattern
	pattern    *regexp.Regexp
	template   string // for Regexp.Expand
	emptyAtEnd bool   // the pattern matches the empty string at the end of a name
	flag       string
}

func parseRules(text string) ([]rule, error) {
	var rules []rule
	for {
		text = strings.TrimLeft(text, ", \t\r\n")
		if text == "" {
			return rules, nil
		}
		m := ruleSyntax.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("rule %d is neither DEFAULT nor RULE:pattern/replacement/[LU]",
				len(rules)+1)
		}
		r := rule{flag: m[3]}
		if strings.HasPrefix(text, "RULE:") {
			if err := r.compile(m[1], m[2]); err != nil {
				return nil, fmt.Errorf("rule %d: %w", len(rules)+1, err)
			}
		}
		rules = append(rules, r)
		text = text[len(m[0]):]
	}
}

func (r *rule) compile(pattern, replacement string) (err error) {
	r.whole, err = config.CompilePattern(pattern)
	if err != nil {
		return err
	}
	if nestedClass.MatchString(pattern) {
		return errors.New("nested character classes are not supported")
	}
	r.pattern, err = regexp.Compile(pattern)
	if err != nil {
		return err
	}
	r.emptyAtEnd, _ = regexp.MatchString(`\Ax(?:`+pattern+`)`, "x")
	r.template = reference.ReplaceAllStringFunc(replacement, func(s string) string {
		switch {
		case s[0] == '\\':
			return strings.ReplaceAll(s[1:], "$", "$$")
		case s == "$", s[1] == '{' && r.pattern.SubexpIndex(s[2:len(s)-1]) < 0:
			err = fmt.Errorf("%s in the replacement names no group", s)
			return s
		case s[1] == '{':
			return s
		}
		for end := len(s); end > 1; end-- { // as many digits as name a group
			if n, err := strconv.Atoi(s[1:end]); err == nil && n <= r.pattern.NumSubexp() {
				return fmt.Sprintf("${%d}%s", n, s[end:])
			}
		}
		return "$" + s
	})
	return err
}

// mapName applies the first rule that matches all of name.
func mapName(rules []rule, name string) (string, error) {
	for _, r := range rules {
		if r.whole == nil {
			return name, nil
		}
		if r.whole.Match(name) {
			return r.apply(name), nil
		}
	}
	return "", fmt.Errorf("no rule of %s matches %.200q", rulesKey, name)
}

func (r rule) apply(name string) string {
	mapped := r.pattern.ReplaceAllString(name, r.template)
	if r.emptyAtEnd {
		// Unlike Go, Java also replaces an empty match directly after another match.
		matches := r.pattern.FindAllStringIndex(name, -1)
		if last := matches[len(matches)-1]; last[0] < last[1] {
			mapped += string(r.pattern.ExpandString(nil, r.template, "", nil))
		}
	}
	switch r.flag {
	case "L":
		return strings.ToLower(strings.ReplaceAll(mapped, "İ", "i\u0307")) // not plain i
	case "U":
		return strings.ToUpper(strings.ReplaceAll(mapped, "ß", "SS"))
	}
	return mapped
}
