package config

import (
	"slices"
	"strings"
	"sync"
)

// Type is the type of a key's value, numbered as in DescribeConfigs.
type Type int8

// The value types.
const (
	Boolean Type = iota + 1
	String
	Int
	Short
	Long
	Double
	List
	Class
	Password
)

// String returns Kafka's name for the type.
func (t Type) String() string {
	names := [...]string{
		"UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST",
		"CLASS", "PASSWORD",
	}
	if t < 0 || int(t) >= len(names) {
		return names[0]
	}
	return names[t]
}

// Use indicates whether a key affects the broker.
type Use int8

// Accepted keys exist for compatibility with Kafka and have no effect. Used keys take effect.
const (
	Accepted Use = iota
	Used
)

// Scope is the level at which a broker key can be changed dynamically.
type Scope int8

// StaticOnly keys are read at startup. PerBroker keys can be changed for an individual broker, and
// ClusterWide keys also for all brokers at once.
const (
	StaticOnly Scope = iota
	PerBroker
	ClusterWide
)

// Def is the immutable definition of a key.
type Def struct {
	Name        string
	Type        Type
	Default     string // canonical text; empty if NullDefault or NoDefault
	NullDefault bool
	NoDefault   bool  // required by Kafka; null unless set
	ReadOnly    bool  // Scope is StaticOnly
	Sensitive   bool  // the value is never shown
	Internal    bool  // accepted, but not listed by DescribeConfigs
	Own         bool  // specific to Oncelog
	Scope       Scope // broker keys only
	Use         Use
	Doc         string // one sentence
	Broker      string // topic and group keys only: the broker key that supplies the default, or ""

	check      rule
	authorizer bool // DescribeConfigs treats the key as unknown
	clustered  bool // the key has an effect only in a cluster
}

// table is a set of definitions with an index by name.
type table struct {
	defs  []Def // in the order in which Kafka checks them
	index map[string]int
}

func newTable(parts ...[]Def) *table {
	t := &table{defs: slices.Concat(parts...), index: map[string]int{}}
	for i, d := range t.defs {
		t.index[d.Name] = i
	}
	return t
}

var (
	brokerKeys = sync.OnceValue(func() *table {
		return newTable(brokerTableA, brokerTableM, ownTable, authorizerTable)
	})
	topicKeys   = sync.OnceValue(func() *table { return newTable(topicTable) })
	groupKeys   = sync.OnceValue(func() *table { return newTable(groupTable) })
	metricsKeys = sync.OnceValue(func() *table { return newTable(metricsTable) })
)

// find returns the definition of a key, or nil.
func (t *table) find(name string) *Def {
	if i, ok := t.index[name]; ok {
		return &t.defs[i]
	}
	return nil
}

// public returns the keys that DescribeConfigs lists, sorted by name.
func (t *table) public() []Def {
	var defs []Def
	for _, d := range t.defs {
		if !d.Internal && !d.Own {
			defs = append(defs, d)
		}
	}
	slices.SortFunc(defs, func(a, b Def) int { return strings.Compare(a.Name, b.Name) })
	return defs
}

// BrokerDefs returns Kafka's public broker keys, sorted by name.
func BrokerDefs() []Def { return brokerKeys().public() }

// TopicDefs returns the public topic keys, sorted by name.
func TopicDefs() []Def { return topicKeys().public() }

// GroupDefs returns the public group keys, sorted by name.
func GroupDefs() []Def { return groupKeys().public() }

// ClientMetricsDefs returns the keys of a client metrics subscription, sorted by name.
func ClientMetricsDefs() []Def { return metricsKeys().public() }

// OwnDefs returns the broker keys that are specific to Oncelog, sorted by name.
func OwnDefs() []Def {
	var defs []Def
	for _, d := range brokerKeys().defs {
		if d.Own {
			defs = append(defs, d)
		}
	}
	return defs
}

// BrokerDef returns the definition of any broker key, including internal and Oncelog-specific ones.
// For listener.name.NAME.KEY it returns the definition of KEY.
func BrokerDef(name string) (Def, bool) { return copyDef(brokerKeys().find(baseKey(name))) }

// TopicDef returns the definition of a public or internal topic key.
func TopicDef(name string) (Def, bool) { return copyDef(topicKeys().find(name)) }

// GroupDef returns the definition of a public or internal group key.
func GroupDef(name string) (Def, bool) { return copyDef(groupKeys().find(name)) }

func copyDef(d *Def) (Def, bool) {
	if d == nil {
		return Def{}, false
	}
	return *d, true
}

const listenerPrefix = "listener.name."

// baseKey strips the listener and SASL mechanism prefixes from a key. For example, it turns
// listener.name.external.scram-sha-256.sasl.jaas.config into sasl.jaas.config.
func baseKey(name string) string {
	rest, ok := strings.CutPrefix(name, listenerPrefix)
	if !ok {
		return name
	}
	_, key, ok := strings.Cut(rest, ".")
	if !ok {
		return name
	}
	for _, start := range []string{".sasl.", ".ssl.", ".connections.max.reauth.ms"} {
		if i := strings.LastIndex(key, start); i > 0 && brokerKeys().find(key[i+1:]) != nil {
			return key[i+1:]
		}
	}
	return key
}
