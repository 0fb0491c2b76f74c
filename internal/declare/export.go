package declare

import (
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"oncelog/config"
	"oncelog/security"
	"oncelog/security/setup"
)

var (
	plainName  = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)
	plainValue = regexp.MustCompile(`^(-?(0|[1-9]\d{0,14})|(\d+(ms|[dhms]))+|\d+[KMGT]iB|` +
		`true|false)$`)
	// reserved words are not text for Helm or other readers of YAML 1.1.
	reserved = strings.Fields("y n yes no on off true false null")
)

// quote returns a text as a scalar that every reader takes for that text. It has no character that
// is hidden on a terminal.
func quote(text string) string {
	switch {
	case !utf8.ValidString(text):
		return "!!binary " + base64.StdEncoding.EncodeToString([]byte(text))
	case plainName.MatchString(text) && !slices.Contains(reserved, strings.ToLower(text)):
		return text
	}
	// Go's escapes are also YAML's.
	return strings.ReplaceAll(strconv.Quote(text), "\ufffd", `\ufffd`)
}

// keyOf returns a key of a section, with its colon. YAML limits a simple key to 1024 characters.
func keyOf(name string) string {
	key := quote(name)
	if len(key) > 1000 {
		return "  ? " + key + "\n  :"
	}
	return "  " + key + ":"
}

func settingLine(indent string, def config.Def, value string) string {
	value = withUnit(def.Name, canonical(def, value))
	if !plainValue.MatchString(value) {
		value = quote(value)
	}
	return indent + def.Name + ": " + value
}

// Export returns a file that describes a cluster. It has no password and no secret.
func Export(s *State) string {
	bodies := map[string][]string{
		Topics: exportTopics(s), Settings: exportSettings(s), Users: exportUsers(s),
		Rights: exportRights(s), Quotas: exportQuotas(s),
	}
	var b strings.Builder
	for _, section := range sections {
		if lines := bodies[section]; lines != nil {
			fmt.Fprintf(&b, "%s:\n%s\n", section, strings.Join(lines, "\n"))
		}
	}
	if b.Len() == 0 {
		b.WriteString("{}\n")
	}
	if s.HidesTopics {
		return b.String() + "# This file lacks the topics that its author may not describe.\n"
	}
	return b.String() + "... # This last line tells --prune that the file is complete.\n"
}

func exportTopics(s *State) (lines []string) {
	for _, name := range sortedKeys(s.Topics) {
		if slices.Contains(ownTopics, name) {
			continue
		}
		t := s.Topics[name]
		lines = append(lines, keyOf(name), fmt.Sprint("    partitions: ", t.Partitions),
			fmt.Sprint("    replicationFactor: ", t.Replicas))
		heading := []string{"    settings:"}
		for _, key := range sortedKeys(t.Own) {
			if exportsOfTopic(key) {
				def, _ := config.TopicDef(key)
				lines = append(append(lines, heading...), settingLine("      ", def, t.Own[key]))
				heading = nil
			}
		}
	}
	return lines
}

func exportSettings(s *State) (lines []string) {
	for _, key := range sortedKeys(s.Settings) {
		if exports(key, s.Settings[key]) {
			def, _ := config.BrokerDef(key)
			lines = append(lines, settingLine("  ", def, s.Settings[key]))
		}
	}
	return lines
}

func exportUsers(s *State) (lines []string) {
	for _, name := range sortedKeys(s.Users) {
		if !isBuiltIn(name) {
			lines = append(lines, keyOf(name)+" {}")
		}
	}
	return lines
}

// An exportedRule has the actions that share all their other lines.
type exportedRule struct {
	verb, rest string
	actions    []string
}

// exportRights writes the rules that a person would: it leaves out the ACLs that a rule implies.
func exportRights(s *State) (lines []string) {
	acls := slices.SortedFunc(slices.Values(s.ACLs), compareACLs)
	set := setOf(acls)
	isMissing := func(a security.ACL) bool { return !set.Contains(a) }
	needsExact := map[security.ACL]bool{}
	isImplied := map[security.ACL]bool{}
	for _, a := range acls {
		if r, spelled := ruleOf(a); spelled {
			_, implied, _ := r.ACLs(a.Permission) // ruleOf has checked the rule.
			needsExact[a] = slices.ContainsFunc(implied, isMissing)
			for _, each := range implied {
				isImplied[each] = isImplied[each] || !needsExact[a]
			}
		}
	}
	users := map[string][]exportedRule{}
	for _, a := range slices.DeleteFunc(acls, func(a security.ACL) bool { return isImplied[a] }) {
		r, _ := setup.RuleOf(a)
		next := exportedRule{word(a.Permission.String()), describeTarget(a), []string{r.Actions}}
		if needsExact[a] {
			next.rest += "\n      exact: true"
		}
		rules := users[r.User]
		if i := len(rules) - 1; i >= 0 && rules[i].verb == next.verb && rules[i].rest == next.rest {
			rules[i].actions = append(rules[i].actions, r.Actions)
		} else {
			users[r.User] = append(rules, next)
		}
	}
	for _, user := range sortedKeys(users) {
		lines = append(lines, keyOf(user))
		for _, r := range users[user] {
			lines = append(lines, "    - "+r.verb+": "+strings.Join(r.actions, ","), r.rest)
		}
	}
	return lines
}

// ruleOf is like setup.RuleOf, within the limit of a text in the file.
func ruleOf(a security.ACL) (setup.Rule, bool) {
	r, spelled := setup.RuleOf(a)
	return r, spelled && len(r.Resources[0]) <= maxTextBytes
}

// describeTarget returns the lines of a rule that follow its actions.
func describeTarget(a security.ACL) string {
	r, spelled := ruleOf(a)
	if spelled {
		text := "      resources: [" + quote(r.Resources[0]) + "]"
		if r.From != "" {
			text += "\n      from: " + quote(r.From)
		}
		return text
	}
	text := fmt.Sprintf("      acl:\n        type: %s\n        name: %s\n        pattern: %s",
		word(a.Resource.Type.String()), quote(a.Resource.Name), word(a.Pattern.String()))
	if a.Host != security.Wildcard {
		text += "\n        host: " + quote(a.Host)
	}
	if a.Principal != principalOf(r.User) {
		text += "\n        principal: " + quote(a.Principal)
	}
	return text
}

func exportQuotas(s *State) (lines []string) {
	var previous Entity
	for _, l := range slices.SortedFunc(maps.Keys(s.Quotas), compareLimits) {
		indent := "  - "
		for i, part := range l.Entity {
			if l.Entity == previous || part == (Part{}) {
				continue
			}
			name := quote(part.Name)
			if part.Each {
				name = quote(security.Wildcard)
			} else if part.Name == security.Wildcard {
				name = "{name: " + name + "}"
			}
			lines = append(lines, indent+entityKeys[i]+": "+name)
			indent = "    "
		}
		previous = l.Entity
		lines = append(lines, "    "+l.Key+": "+formatQuota(s.Quotas[l]))
	}
	return lines
}
