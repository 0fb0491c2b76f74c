package config

import "strings"

// resolveWithOverride is like resolve, but applies LoadOptions.Override. The report describes only
// the final settings.
func (l *loader) resolveWithOverride() (*Broker, error) {
	report := l.report
	b, err := l.resolve()
	if err != nil || l.options.Override == nil {
		return b, err
	}
	settings, origin, err := l.options.Override(b)
	if err != nil {
		return nil, err
	}
	if settings == nil {
		return b, nil
	}
	for key, value := range settings {
		l.entries[key] = entry{value: value, origin: origin, rank: fromFile}
		if value == "" && !strings.HasPrefix(key, listenerPrefix) {
			delete(l.entries, key)
		}
	}
	l.report = report
	if b, err = l.resolve(); err == nil {
		b.overridden = true
	}
	return b, err
}

// IsFixed reports whether listeners ignore dynamic values of a key, with or without a prefix. With
// LoadOptions.Override, that applies to the TLS and SASL keys, because an unauthenticated client
// may have stored them before the broker was secured.
func (b *Broker) IsFixed(key string) bool {
	family, _, _ := strings.Cut(baseKey(key), ".")
	return b.overridden && (family == "ssl" || family == "sasl" || family == "principal")
}
