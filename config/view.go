package config

import (
	"cmp"
	"slices"
	"strings"
)

// HTTPListener is the listener name under which the HTTP port takes its TLS and SASL settings.
const HTTPListener = "HTTP"

// ForListener returns a view of b for one listener: listener.name.NAME.KEY overrides KEY, even if
// only KEY is set dynamically. As in Kafka, ssl.client.auth applies to a SASL_SSL listener only
// with the prefix. A view is too slow to build for each connection, and does not support
// WithDynamic.
func (b *Broker) ForListener(name string) *Broker { return b.view(name, prefixOf(name)) }

// ForMechanism is like ForListener, but listener.name.NAME.MECHANISM.KEY takes precedence.
func (b *Broker) ForMechanism(listener, mechanism string) *Broker {
	return b.view(listener, prefixOf(listener), prefixOf(listener+"."+mechanism))
}

func prefixOf(listener string) string { return listenerPrefix + strings.ToLower(listener) + "." }

// view returns a view of b with the prefixed keys applied. The last prefix wins.
func (b *Broker) view(listener string, prefixes ...string) *Broker {
	v := &Broker{
		static: map[string]string{}, clusterDefault: map[string]string{},
		perBroker: map[string]string{}, written: map[string]string{},
		extra: b.extra, extraDefault: b.extraDefault, extraPerBroker: b.extraPerBroker,
		listeners: b.listeners, entries: b.entries, listener: strings.ToUpper(listener),
		quorum: b.quorum,
	}
	layers := v.layers()
	for i, l := range b.layers() {
		for key, text := range l.values {
			if l.source == StaticBroker || !b.IsFixed(key) {
				layers[i].values[key] = text
			}
		}
	}
	unset := func(key string) {
		for _, l := range layers {
			delete(l.values, key)
		}
	}
	if b.protocolOf(v.listener) == "SASL_SSL" {
		unset(clientAuthKey)
	}
	for _, prefix := range prefixes {
		for i, l := range slices.Backward(b.extraLayers()) {
			for written, text := range l.values {
				key, ok := strings.CutPrefix(written, prefix)
				d := brokerKeys().find(key)
				if !ok || d == nil || (d.ReadOnly || b.IsFixed(key)) && l.source != StaticBroker {
					continue
				}
				if parsed, err := d.parse(text); err == nil {
					unset(key)
					layers[i].values[key] = parsed.text
					v.written[key] = written
				}
			}
		}
	}
	v.resolve()
	return v
}

// ListenerName returns the upper-case name of the listener that b is a view for, or "".
func (b *Broker) ListenerName() string { return b.listener }

// Key returns name with the prefix, if any, under which a view found its value.
func (b *Broker) Key(name string) string { return cmp.Or(b.written[name], name) }

// Invalid returns an *Error about the value of a key. It names the key as it was written and its
// origin, and hides a secret value.
func (b *Broker) Invalid(name, reason string) error {
	value := b.String(name)
	err := &Error{Key: b.Key(name), Value: brokerKeys().find(name).redact(value), Reason: reason}
	if b.Source(name) != StaticBroker {
		return err
	}
	return withOrigin(err, b.entries)
}
