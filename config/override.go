package config

import "strings"

// resolveWithOverride is like resolve, but applies LoadOptions.Membership and LoadOptions.Override.
// The report describes only the final settings.
func (l *loader) resolveWithOverride() (*Broker, error) {
	report := l.report
	b, err := l.resolveWithShared()
	for i, override := range []func(*Broker) (map[string]string, string, error){
		l.options.Membership, l.options.Override,
	} {
		if err != nil || override == nil {
			continue
		}
		settings, origin, refusal := override(b)
		if refusal != nil {
			return nil, refusal
		}
		if settings == nil {
			continue
		}
		for key, value := range settings {
			l.entries[key] = entry{value: value, origin: origin, rank: fromFile}
			if value == "" && !strings.HasPrefix(key, listenerPrefix) {
				delete(l.entries, key)
			}
		}
		l.report = report
		l.member = l.member || i == 0
		b, err = l.resolve()
		if err == nil {
			b.overridden = i > 0
		}
	}
	return b, err
}

func (l *loader) resolveWithShared() (*Broker, error) {
	report := l.report
	b, err := l.resolve()
	if err != nil || l.options.Shared == nil {
		return b, err
	}
	settings, origin, err := l.options.Shared(b)
	if err != nil {
		return nil, err
	}
	if len(settings) == 0 {
		return b, nil
	}
	for key, value := range settings {
		if l.entries[key].rank < fromCommandLine {
			l.entries[key] = entry{value: value, origin: origin, rank: fromEnv}
		}
	}
	l.report = report
	return l.resolve()
}

// IsFixed reports whether listeners ignore dynamic values of a key, with or without a prefix. With
// LoadOptions.Override, that applies to the TLS and SASL keys, because an unauthenticated client
// may have stored them before the broker was secured.
func (b *Broker) IsFixed(key string) bool {
	family, _, _ := strings.Cut(baseKey(key), ".")
	return b.overridden && (family == "ssl" || family == "sasl" || family == "principal")
}
