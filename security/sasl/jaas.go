package sasl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/config"
)

const (
	jaasKey     = "sasl.jaas.config"
	jaasFileKey = "java.security.auth.login.config"
)

var loginModules = map[string]string{
	Plain:       javaPackage + "plain.PlainLoginModule",
	ScramSHA256: javaPackage + "scram.ScramLoginModule",
	ScramSHA512: javaPackage + "scram.ScramLoginModule",
	OAuthBearer: javaPackage + "oauthbearer.OAuthBearerLoginModule",
}

// module is an entry of a JAAS configuration: CLASS FLAG KEY=VALUE ... ;
type module struct {
	class   string
	options map[string]string
}

// serverOptions returns the JAAS options of a listener's mechanism, or nil if it has no module.
func serverOptions(cfg *config.Broker, mechanism string) (map[string]string, error) {
	modules, err := loadModules(serverLine(cfg, mechanism), cfg.String(jaasFileKey),
		strings.ToLower(cfg.ListenerName())+".KafkaServer", "KafkaServer")
	options := optionsFor(modules, mechanism)
	if options == nil && slices.ContainsFunc(modules, module.foreign) {
		return nil, fmt.Errorf("the JAAS login module must be %s", loginModules[mechanism])
	}
	return options, err
}

// serverLine returns sasl.jaas.config. As in Kafka, it counts only with the mechanism's prefix.
func serverLine(cfg *config.Broker, mechanism string) string {
	if cfg.Key(jaasKey) != serverLineKey(cfg, mechanism) {
		return ""
	}
	return cfg.String(jaasKey)
}

func serverLineKey(cfg *config.Broker, mechanism string) string {
	return strings.ToLower("listener.name." + cfg.ListenerName() + "." + mechanism + "." + jaasKey)
}

func (m module) foreign() bool { return !strings.HasPrefix(m.class, javaPackage) }

// optionsFor merges the options of a mechanism's modules. The first module wins.
func optionsFor(modules []module, mechanism string) map[string]string {
	var options map[string]string
	for _, m := range modules {
		if m.class == loginModules[mechanism] {
			merged := maps.Clone(m.options)
			maps.Copy(merged, options)
			options = merged
		}
	}
	return options
}

// loadModules returns the module of line, or else those of the first of sections that file has.
func loadModules(line, file string, sections ...string) ([]module, error) {
	if line != "" {
		m, err := parseLine(line)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", jaasKey, err)
		}
		return []module{m}, nil
	}
	if file == "" {
		return nil, nil
	}
	file = strings.TrimPrefix(strings.TrimPrefix(file, "="), "file:") // forms that Java accepts
	modules, err := readSection(file, sections)
	if err != nil {
		return nil, fmt.Errorf("JAAS file %s: %w", file, err)
	}
	return modules, nil
}

func readSection(file string, names []string) ([]module, error) {
	text, err := config.ReadText(file)
	if err != nil {
		return nil, err
	}
	sections, err := parseFile(text)
	i := slices.IndexFunc(names, func(name string) bool { return sections[name] != nil })
	if err != nil || i < 0 {
		return nil, err
	}
	for _, m := range sections[names[i]] {
		for _, value := range m.options {
			// Taken literally, the placeholder would become the password.
			if _, rest, _ := strings.Cut(value, "${"); strings.Contains(rest, "}") {
				return nil, errors.New("a value refers to a Java system property with ${...}: " +
					"write the value, or use sasl.jaas.config with a config provider")
			}
		}
	}
	return sections[names[i]], nil
}

// parseLine parses the value of sasl.jaas.config.
func parseLine(text string) (module, error) {
	s := newScanner(text)
	m := s.module()
	if s.more() {
		s.fail("expected nothing after the ; that ends the login module")
	}
	return m, s.err
}

// parseFile parses sections of the form NAME { MODULE ... };
func parseFile(text string) (map[string][]module, error) {
	s := newScanner(text)
	sections := map[string][]module{}
	for s.more() {
		name := s.word("a section name, such as KafkaServer")
		if sections[name] != nil {
			s.fail("a second section with this name")
		}
		s.expect("{", "after the section name")
		for s.more() && s.rest[0] != '}' {
			sections[name] = append(sections[name], s.module())
		}
		s.expect("}", "at the end of the section")
		s.accept(";")
	}
	return sections, s.err
}

func (s *scanner) module() module {
	const flags = "required, requisite, sufficient or optional after the login module"
	m := module{s.word("a login module"), map[string]string{}}
	switch strings.ToLower(s.word(flags)) {
	case "required", "requisite", "sufficient", "optional":
	default:
		s.fail("expected " + flags)
	}
	for s.more() && s.rest[0] != ';' && s.rest[0] != '}' {
		key := s.word("an option or ; (a value with special characters needs quotes)")
		s.expect("=", "after the option's name")
		m.options[key] = s.word("a value in straight quotes")
	}
	s.expect(";", "after the last option")
	return m
}

// withPrefix returns the options whose names have the prefix, without it.
func withPrefix(options map[string]string, prefix string) map[string]string {
	found := map[string]string{}
	for key, value := range options {
		if name, ok := strings.CutPrefix(key, prefix); ok {
			found[name] = value
		}
	}
	return found
}
