package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const (
	providersKey    = "config.providers"
	providerPackage = "org.apache.kafka.common.config.provider."
)

// variable matches ${provider:[path:]key} (KIP-421) and wurstmeister/kafka's _{NAME_COMMAND}.
var variable = regexp.MustCompile(`\$\{[^}]*\}|_\{[A-Z_]+_COMMAND\}`)

// expandVariables replaces the variables in all values, in one pass. A failure is kept with its
// entry: it matters only if the setting is used.
func (l *loader) expandVariables() {
	for _, key := range slices.Sorted(maps.Keys(l.entries)) {
		e := l.entries[key]
		if strings.HasPrefix(key, providersKey) || !variable.MatchString(e.value) {
			continue
		}
		size := 0
		expanded := variable.ReplaceAllStringFunc(e.value, func(v string) (s string) {
			if e.err == nil {
				s, e.err = l.provide(v)
			}
			size += len(s)
			if size > maxFileBytes {
				e.err = fmt.Errorf("its variables hold more than %d MiB", maxFileBytes>>20)
			}
			return s
		})
		if e.err == nil {
			e.value = expanded
			e.origin += ", from a config provider"
		}
		l.entries[key] = e
	}
}

// provide returns the value of one variable.
func (l *loader) provide(v string) (string, error) {
	inner := v[2 : len(v)-1]
	if v[0] == '_' {
		return "", fmt.Errorf("only the image runs %s: write its result here", inner)
	}
	alias, rest, ok := strings.Cut(inner, ":")
	if !ok {
		return "", fmt.Errorf("%s is not replaced: write ${env:%s} and declare env in %s",
			v, inner, providersKey)
	}
	path, key, ok := strings.Cut(rest, ":")
	if !ok {
		path = ""
		key = rest
	}
	prefix := providersKey + "." + alias
	option := func(name string) string { return strings.TrimSpace(l.entries[prefix+name].value) }
	class := option(".class")
	if class == "" || !slices.Contains(splitList(l.entries[providersKey].value, false), alias) {
		return "", fmt.Errorf("provider %s is not declared: add it to %s and set %s.class",
			alias, providersKey, prefix)
	}
	switch class {
	case providerPackage + "EnvVarConfigProvider":
		if path != "" {
			return "", fmt.Errorf("provider %s takes no path or default: write ${%s:NAME}",
				alias, alias)
		}
		return l.provideEnv(key, option(".param.allowlist.pattern"))
	case providerPackage + "FileConfigProvider":
		return provideProperty(path, key, option(".param.allowed.paths"))
	case providerPackage + "DirectoryConfigProvider":
		return provideFile(path, key, option(".param.allowed.paths"))
	}
	return "", fmt.Errorf("provider class %s is not supported: use Kafka's EnvVarConfigProvider, "+
		"FileConfigProvider or DirectoryConfigProvider", class)
}

func (l *loader) provideEnv(name, allowlist string) (string, error) {
	allowed, err := CompilePattern(cmp.Or(allowlist, ".*"))
	if err != nil {
		return "", fmt.Errorf("allowlist.pattern: %w", err)
	}
	if !allowed.Match(name) {
		return "", fmt.Errorf("variable %s does not match the provider's allowlist.pattern", name)
	}
	value, ok := l.env[name]
	if !ok {
		return "", fmt.Errorf("variable %s is not set", name)
	}
	if key := keyOf(name); l.entries[key].origin == name && !isDefined(key) {
		delete(l.entries, key) // The key is meant for the provider, and is not an unknown setting.
	}
	return value, nil
}

func provideProperty(path, key, allowed string) (string, error) {
	if err := checkPath(path, allowed); err != nil {
		return "", err
	}
	props, err := readProperties(path)
	if err != nil {
		return "", err
	}
	value, ok := props[key]
	if !ok {
		return "", fmt.Errorf("%s has no key %s", path, key)
	}
	return value, nil
}

func provideFile(dir, name, allowed string) (string, error) {
	if err := checkPath(dir, allowed); err != nil {
		return "", err
	}
	if name != filepath.Base(name) {
		return "", fmt.Errorf("%s is not the name of a file in %s", name, dir)
	}
	return ReadText(filepath.Join(dir, name))
}

// checkPath verifies that path is inside one of the allowed paths. An empty list allows any path.
func checkPath(path, allowed string) error {
	if path == "" {
		return errors.New("the variable has no path: write ${provider:PATH:KEY}")
	}
	within := func(root string) bool {
		rel, err := filepath.Rel(root, path)
		return root != "" && err == nil && filepath.IsLocal(rel)
	}
	if allowed != "" && !slices.ContainsFunc(splitList(allowed, false), within) {
		return fmt.Errorf("%s is outside the provider's allowed.paths", path)
	}
	return nil
}
