package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/spelling"
)

// resolve checks the entries and makes a Broker of them.
func (l *loader) resolve() (*Broker, error) {
	static, extra := map[string]string{}, map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(l.entries)) {
		e := l.entries[key]
		d := brokerKeys().find(baseKey(key))
		if d == nil {
			extra[key] = e.value
			if err := l.reportUndefined(key, e); err != nil {
				return nil, err
			}
			continue
		}
		if e.err != nil && d.Use == Used {
			return nil, &Error{Key: key, Value: d.show(e.value), Reason: e.err.Error()}
		}
		v, err := d.parse(d.normalize(e.value))
		if err != nil {
			return nil, d.refuse(key, e.value, err)
		}
		// No listener has settings of its own; providers do serve the static settings.
		if key != d.Name || d.Use == Accepted && key != providersKey {
			l.report.WithoutEffect = append(l.report.WithoutEffect, key)
		}
		if key == d.Name {
			static[key] = v.text
		} else {
			extra[key] = v.text
		}
	}
	b := newBroker(static, extra)
	b.entries = l.entries
	if err := b.settle(&l.report); err != nil {
		return nil, err
	}
	b.listeners.alternate = l.alternate
	l.reportIdleGuards(b)
	return b, nil
}

// normalize drops the empty elements of a list and corrects the letter case of a choice. It applies
// to static settings only: values from clients are checked exactly as Kafka checks them.
func (d *Def) normalize(s string) string {
	if d.Type != List {
		return d.check.matchCase(s)
	}
	var list []string
	for _, e := range splitList(s, true) {
		if e != "" {
			list = append(list, d.check.matchCase(e))
		}
	}
	return strings.Join(list, ",")
}

func (r rule) matchCase(s string) string {
	for _, choice := range r.choices {
		if strings.EqualFold(choice, strings.TrimSpace(s)) {
			return choice
		}
	}
	return s
}

// show returns value, unless it is a secret.
func (d *Def) show(value string) string {
	if d.Sensitive {
		return "[hidden]"
	}
	return value
}

// refuse turns Kafka's words about a value into a line for the user. Secrets stay secret.
func (d *Def) refuse(key, value string, err error) error {
	reason := err.Error()
	if _, after, ok := strings.Cut(reason, " for configuration "+d.Name+": "); ok {
		reason = after
	}
	return &Error{Key: key, Value: d.show(value), Reason: reason, Allowed: d.Allowed(),
		Suggestion: spelling.Nearest(value, d.check.choices)}
}

// settle checks the values that depend on each other and reads the listeners.
func (b *Broker) settle(report *Report) error {
	if err := b.settleIDs(); err != nil {
		return err
	}
	for _, p := range ordered {
		if low, high := b.Int(p[0]), b.Int(p[1]); low > high {
			return &Error{Key: p[0], Value: b.String(p[0]), Reason: fmt.Sprintf("greater than %s, which is %d", p[1], high)}
		}
	}
	if b.Int("max.connections.per.ip") == 0 && b.String("max.connections.per.ip.overrides") == "" {
		return &Error{Key: "max.connections.per.ip", Value: "0", Reason: "nobody could connect", Allowed: "0 only with max.connections.per.ip.overrides"}
	}
	var err error
	b.listeners, err = b.readListeners()
	if err != nil {
		return err
	}
	if b.initialTopics, err = parseInitialTopics(b.String("create.topics"), b.String("create.topics.separator")); err != nil {
		return err
	}
	if b.Int("log.index.size.max.bytes") < minIndexBytes {
		report.Warnings = append(report.Warnings, fmt.Sprintf("log.index.size.max.bytes=%s is less than an index entry; %d is used", b.String("log.index.size.max.bytes"), minIndexBytes))
	}
	return nil
}

// settleIDs makes node.id and broker.id agree.
func (b *Broker) settleIDs() error {
	node, nodeSet := b.static["node.id"]
	broker, brokerSet := b.static["broker.id"]
	switch {
	case nodeSet && brokerSet && node != broker && b.Int("broker.id") >= 0:
		return &Error{Key: "broker.id", Value: broker, Reason: "not the node.id, which is " + node, Allowed: "the same value, or to leave it out"}
	case nodeSet:
		b.static["broker.id"] = node
	case brokerSet && b.Int("broker.id") >= 0:
		b.static["node.id"] = broker
	}
	b.resolve()
	return nil
}

// ordered are keys of which the first must not be greater than the second.
var ordered = [][2]string{
	{"group.min.session.timeout.ms", "group.max.session.timeout.ms"},
	{"group.consumer.min.heartbeat.interval.ms", "group.consumer.heartbeat.interval.ms"},
	{"group.consumer.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"},
	{"group.consumer.min.session.timeout.ms", "group.consumer.session.timeout.ms"},
	{"group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"},
	{"group.share.min.heartbeat.interval.ms", "group.share.heartbeat.interval.ms"},
	{"group.share.heartbeat.interval.ms", "group.share.max.heartbeat.interval.ms"},
	{"group.share.min.session.timeout.ms", "group.share.session.timeout.ms"},
	{"group.share.session.timeout.ms", "group.share.max.session.timeout.ms"},
	{"group.streams.min.heartbeat.interval.ms", "group.streams.heartbeat.interval.ms"},
	{"group.streams.heartbeat.interval.ms", "group.streams.max.heartbeat.interval.ms"},
	{"group.streams.min.session.timeout.ms", "group.streams.session.timeout.ms"},
	{"group.streams.session.timeout.ms", "group.streams.max.session.timeout.ms"},
}
