package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"oncelog/internal/spelling"
)

// resolve validates the entries and builds a Broker from them.
func (l *loader) resolve() (*Broker, error) {
	static := map[string]string{}
	extra := map[string]string{}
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
		v, err := d.parse(d.normalize(e.value))
		if err != nil && d.Name == allowEveryoneKey {
			l.warnf("%s: %s is neither true nor false, and counts as false", e.origin, key)
			v, err = d.parse("false")
		}
		if e.err != nil && d.Use == Used && (err != nil || !d.conditional()) {
			return nil, e.unresolved(key)
		}
		if err != nil {
			return nil, d.startupError(key, e.value, err)
		}
		if key == d.Name {
			static[key] = v.text
		}
		if key != d.Name || d.authorizer {
			extra[key] = v.text
		}
	}
	b := newBroker(static, extra)
	b.entries = l.entries
	b.initialUsers = l.initialUsers
	if err := b.validate(&l.report); err != nil {
		return nil, err
	}
	b.listeners.alternate = l.alternate
	b.loadQuorumState()
	if l.member {
		b.quorum.Member = true
	}
	l.warnUnenforced(b)
	l.warnLenient(b)
	if err := cmp.Or(l.reportEffects(b), l.checkGuardSpelling(b)); err != nil {
		return nil, err
	}
	return b, nil
}

// reportEffects lists the defined keys that have no effect. It fails if one of the others has an
// unresolved variable.
func (l *loader) reportEffects(b *Broker) error {
	for _, key := range slices.Sorted(maps.Keys(l.entries)) {
		switch e := l.entries[key]; {
		case brokerKeys().find(baseKey(key)) == nil:
		case !b.hasEffect(key):
			l.report.WithoutEffect = append(l.report.WithoutEffect, key)
		case e.err != nil:
			return e.unresolved(key)
		}
	}
	slices.Sort(l.report.WithoutEffect)
	return nil
}

// unresolved returns e.err as an *Error. That error quotes parts of the value, so it is replaced
// for a secret, unless the whole value is one variable.
func (e entry) unresolved(key string) error {
	d, _ := BrokerDef(key)
	reason := e.err.Error()
	if d.Sensitive && variable.FindString(e.value) != e.value {
		reason = "no config provider resolves a ${...} in it"
	}
	return &Error{Key: key, Value: d.redact(e.value), Reason: reason}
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

const hidden = "[hidden]"

// redact returns value, or a placeholder if the key is sensitive or a secret may be misplaced.
func (d *Def) redact(value string) string {
	if d.Sensitive || strings.Contains(value, "PRIVATE KEY") ||
		d.Name == bucketKey && checkBucketURL(value) != nil {
		return hidden
	}
	return value
}

// startupError converts an error from parse to an *Error, with sensitive values redacted.
func (d *Def) startupError(key, value string, err error) error {
	reason := err.Error()
	if _, after, ok := strings.Cut(reason, " for configuration "+d.Name+": "); ok {
		reason = after
	}
	return &Error{
		Key:        key,
		Value:      d.redact(value),
		Reason:     reason,
		Allowed:    d.Allowed(),
		Suggestion: spelling.Nearest(value, d.check.choices),
	}
}

// validate checks interdependent settings, and parses the listeners and initial topics.
func (b *Broker) validate(report *Report) error {
	if err := b.reconcileIDs(); err != nil {
		return err
	}
	for _, p := range orderedKeys {
		if low, high := b.Int(p[0]), b.Int(p[1]); low > high {
			return b.reject(p[0], fmt.Sprintf("greater than %s, which is %d", p[1], high), "")
		}
	}
	if b.Int("max.connections.per.ip") == 0 && b.String("max.connections.per.ip.overrides") == "" {
		return b.reject("max.connections.per.ip", "no client could connect",
			"0 only with max.connections.per.ip.overrides")
	}
	var err error
	b.listeners, err = b.readListeners()
	if err != nil {
		return err
	}
	b.initialTopics, err = parseInitialTopics(b.String("create.topics"),
		b.String("create.topics.separator"))
	if err != nil {
		return err
	}
	if b.Int("log.index.size.max.bytes") < minIndexBytes {
		report.Warnings = append(report.Warnings,
			fmt.Sprintf("log.index.size.max.bytes=%s is less than an index entry; %d is used",
				b.String("log.index.size.max.bytes"), minIndexBytes))
	}
	return nil
}

// reconcileIDs makes node.id and broker.id agree.
func (b *Broker) reconcileIDs() error {
	node, nodeSet := b.static["node.id"]
	broker, brokerSet := b.static["broker.id"]
	switch {
	case nodeSet && brokerSet && node != broker && b.Int("broker.id") >= 0:
		return b.reject("broker.id", "differs from node.id, which is "+node,
			"the same value or none")
	case nodeSet:
		b.static["broker.id"] = node
	case brokerSet && b.Int("broker.id") >= 0:
		b.static["node.id"] = broker
	}
	b.resolve()
	return nil
}

// orderedKeys lists pairs of keys in which the first value must not exceed the second.
var orderedKeys = [][2]string{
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
