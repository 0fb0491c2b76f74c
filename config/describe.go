package config

import (
	"strconv"
	"strings"
)

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

// Synonym is one candidate value for a key, as reported by DescribeConfigs.
type Synonym struct {
	Name, Value string
	Null        bool // also true for sensitive values
	Source      Source
}

// Entry is the DescribeConfigs result for one key.
type Entry struct {
	Def      Def // an unknown key has only Name, ReadOnly and Sensitive
	Value    string
	Null     bool // also true for sensitive values
	Source   Source
	Synonyms []Synonym // in order of precedence; the first is effective
}

// Describe returns the entry for a broker key. It returns false if the key is neither in the table
// nor listed by Extra.
func (b *Broker) Describe(name string) (Entry, bool) {
	d := brokerKeys().find(name)
	if d == nil || d.authorizer {
		return b.describeExtra(name)
	}
	s := b.get(name)
	e := Entry{
		Def: *d, Value: s.text, Null: s.null || d.Sensitive, Source: Default,
		Synonyms: b.Synonyms(name),
	}
	if e.Null {
		e.Value = ""
	}
	if len(e.Synonyms) > 0 {
		e.Source = e.Synonyms[0].Source
	}
	return e, true
}

func (b *Broker) describeExtra(name string) (Entry, bool) {
	e := Entry{Def: Def{Sensitive: true}} // an unknown key may hold a secret
	base := brokerKeys().find(baseKey(name))
	known := base != nil && !base.authorizer
	if known {
		e.Def = *base
	}
	e.Def.Name = name
	e.Def.ReadOnly = true
	e.Null = e.Def.Sensitive
	for _, l := range b.extraLayers() {
		text, ok := l.values[name]
		if !ok {
			continue
		}
		if e.Null {
			text = ""
		}
		e.Synonyms = append(e.Synonyms, Synonym{
			Name: name, Value: text, Null: e.Null, Source: l.source,
		})
	}
	if len(e.Synonyms) == 0 {
		return Entry{}, false
	}
	e.Value = e.Synonyms[0].Value
	e.Source = e.Synonyms[0].Source
	if known {
		e.Synonyms = append(e.Synonyms, b.Synonyms(base.Name)...)
	}
	return e, true
}

// Synonyms returns the candidate values for a broker key, layer by layer, including those of the
// equivalent keys in other time units. The list starts at the first value of the key itself, so it
// is empty if only the equivalent keys have values.
func (b *Broker) Synonyms(name string) []Synonym {
	keys := []*Def{brokerKeys().find(name)}
	if keys[0] == nil {
		return nil
	}
	for _, u := range fallbackUnits[name] {
		keys = append(keys, brokerKeys().find(u.name))
	}
	var all []Synonym
	add := func(d *Def, text string, source Source) {
		if len(all) == 0 && d.Name != name {
			return
		}
		s := Synonym{Name: d.Name, Value: text, Source: source}
		if d.Sensitive {
			s.Value = ""
			s.Null = true
		}
		all = append(all, s)
	}
	for _, layer := range b.layers() {
		for _, d := range keys {
			if text, ok := layer.values[d.Name]; ok {
				add(d, text, layer.source)
			}
		}
	}
	for _, d := range keys {
		if !d.NullDefault && !d.NoDefault {
			add(d, b.defaultOf(d), Default)
		}
	}
	return all
}

// DescribeTopic returns the entry for a topic key, given the topic's overrides, or false if the key
// is unknown. It also describes internal keys, which Kafka does not list.
func (b *Broker) DescribeTopic(name string, overrides map[string]string) (Entry, bool) {
	return b.describe(topicKeys().find(name), overrides, DynamicTopic)
}

// DescribeGroup returns the entry for a group key, given the group's overrides, or false if the key
// is unknown.
func (b *Broker) DescribeGroup(name string, overrides map[string]string) (Entry, bool) {
	return b.describe(groupKeys().find(name), overrides, DynamicGroup)
}

// describe reports an override with the source own. d is nil for an unknown key.
func (b *Broker) describe(d *Def, overrides map[string]string, own Source) (Entry, bool) {
	if d == nil {
		return Entry{}, false
	}
	s, null := b.topicSetting(d, overrides)
	e := Entry{Def: *d, Value: s.text, Null: null, Source: Default}
	if s.source == DynamicTopic {
		e.Synonyms = []Synonym{{Name: d.Name, Value: s.text, Source: own}}
	}
	switch {
	case d.Broker != "":
		e.Synonyms = append(e.Synonyms, b.Synonyms(d.Broker)...)
	case own == DynamicGroup && !d.NullDefault:
		e.Synonyms = append(e.Synonyms, Synonym{Name: d.Name, Value: d.Default, Source: Default})
	}
	if len(e.Synonyms) > 0 {
		e.Source = e.Synonyms[0].Source
	}
	return e, true
}

// InMillis returns the key in milliseconds that replaces a key in hours or minutes, and the length
// of that unit. It returns "" for any other key.
func InMillis(name string) (key string, millis int64) {
	for key, units := range fallbackUnits {
		for _, u := range units {
			if u.name == name && u.millis > 1 && strings.HasSuffix(key, ".ms") {
				return key, u.millis
			}
		}
	}
	return "", 0
}
