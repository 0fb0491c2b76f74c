package config

import (
	"maps"
	"slices"
	"sync/atomic"
)

// Source is where a value comes from, numbered as in DescribeConfigs.
type Source int8

// The sources. From DynamicTopic to Default, their precedence decreases.
const (
	DynamicTopic         Source = 1
	DynamicBroker        Source = 2
	DynamicDefaultBroker Source = 3
	StaticBroker         Source = 4
	Default              Source = 5
	DynamicGroup         Source = 8
)

// setting is the effective value of a key.
type setting struct {
	value
	null   bool
	source Source
}

// Broker is the immutable configuration of a broker. Load creates it, and WithDynamic adds the
// dynamic layers. The accessors panic if the named key is unknown or has a different type.
type Broker struct {
	settings []setting         // parallel to brokerKeys().defs
	extra    map[string]string // listener-prefixed and unknown keys

	static, clusterDefault, perBroker map[string]string // canonical values of the layers
	extraDefault, extraPerBroker      map[string]string // like extra, for the dynamic layers
	listeners                         listeners
	entries                           map[string]entry // origins of the static values
	initialTopics                     []InitialTopic
	initialUsers                      []User
	overridden                        bool // LoadOptions.Override supplied settings
	quorum                            QuorumState
	uncapped                          *Broker // the receiver of Standalone, in its result

	listener string            // views only
	written  map[string]string // views only: the prefixed key that supplies each key

	plain       atomic.Pointer[Topic] // config of a topic without overrides; set on first use
	plainGroup  atomic.Pointer[Group] // the same for a group
	lastDynamic atomic.Pointer[dynamic]
}

// newBroker resolves the static layer, whose values must be valid. It does not parse the listeners.
func newBroker(static, extra map[string]string) *Broker {
	b := &Broker{static: static, extra: extra}
	b.resolve()
	return b
}

func (b *Broker) resolve() {
	defs := brokerKeys().defs
	b.settings = make([]setting, len(defs))
	for i := range defs {
		b.settings[i] = b.setting(&defs[i])
	}
}

func (b *Broker) setting(d *Def) setting {
	for _, layer := range b.layers() {
		s, ok := layer.values[d.Name]
		if !ok {
			continue
		}
		if v, err := d.parse(s); err == nil {
			return setting{value: v, source: layer.source}
		}
	}
	return b.defaultSetting(d)
}

func (b *Broker) defaultSetting(d *Def) setting {
	if d.NullDefault || d.NoDefault {
		return setting{null: true, source: Default}
	}
	v, err := d.parse(b.defaultOf(d))
	if err != nil {
		panic(err) // TestTablesAreConsistent checks every default
	}
	return setting{value: v, source: Default}
}

// defaultOf returns the default of a key. Unlike in Kafka, three voters imply three replicas.
func (b *Broker) defaultOf(d *Def) string {
	if d.Name == "default.replication.factor" {
		voters := b.setting(brokerKeys().find("controller.quorum.voters"))
		if len(voters.list) >= 3 {
			return "3"
		}
	}
	return d.Default
}

type layer struct {
	values map[string]string
	source Source
}

// layers returns the layers that override the defaults, in order of precedence.
func (b *Broker) layers() []layer {
	return []layer{
		{b.perBroker, DynamicBroker},
		{b.clusterDefault, DynamicDefaultBroker},
		{b.static, StaticBroker},
	}
}

// WithDynamic returns a copy of b with the given dynamic settings. perBroker overrides
// clusterDefault, which overrides the static settings. Read-only keys and invalid values are
// ignored.
func (b *Broker) WithDynamic(clusterDefault, perBroker map[string]string) *Broker {
	last := b.lastDynamic.Load()
	if last == nil || !maps.Equal(last.clusterDefault, clusterDefault) ||
		!maps.Equal(last.perBroker, perBroker) {
		last = &dynamic{
			maps.Clone(clusterDefault), maps.Clone(perBroker), b.derive(clusterDefault, perBroker),
		}
		b.lastDynamic.Store(last)
	}
	return last.result
}

// dynamic is a call of WithDynamic, which the controller repeats for most decisions.
type dynamic struct {
	clusterDefault, perBroker map[string]string
	result                    *Broker
}

func (b *Broker) derive(clusterDefault, perBroker map[string]string) *Broker {
	changed := &Broker{
		static:         b.static,
		extra:          b.extra,
		listeners:      b.listeners,
		entries:        b.entries,
		initialTopics:  b.initialTopics,
		overridden:     b.overridden,
		quorum:         b.quorum,
		clusterDefault: filterDynamic(clusterDefault, ClusterWide),
		perBroker:      filterDynamic(perBroker, PerBroker),
		extraDefault:   filterExtra(clusterDefault),
		extraPerBroker: filterExtra(perBroker),
	}
	changed.resolve()
	return changed
}

// filterDynamic returns, in canonical form, the valid values whose keys have at least that scope.
func filterDynamic(values map[string]string, scope Scope) map[string]string {
	kept := map[string]string{}
	for name, s := range values {
		d := brokerKeys().find(name)
		if d == nil || d.Scope < scope {
			continue
		}
		if v, err := d.parse(s); err == nil {
			kept[name] = v.text
		}
	}
	return kept
}

// filterExtra returns the values whose keys are not in the table.
func filterExtra(values map[string]string) map[string]string {
	kept := map[string]string{}
	for name, s := range values {
		if brokerKeys().find(name) == nil {
			kept[name] = s
		}
	}
	return kept
}

func (b *Broker) get(name string, types ...Type) *setting {
	i, ok := brokerKeys().index[name]
	if !ok {
		panic("config: unknown key " + name)
	}
	if len(types) > 0 && !slices.Contains(types, brokerKeys().defs[i].Type) {
		panic("config: key " + name + " is of type " + brokerKeys().defs[i].Type.String())
	}
	return &b.settings[i]
}

// Int returns the value of a key of type Int, Short or Long, or 0 if it is null.
func (b *Broker) Int(name string) int64 { return b.get(name, Int, Short, Long).i }

// Bool returns the value of a key of type Boolean.
func (b *Broker) Bool(name string) bool { return b.get(name, Boolean).i != 0 }

// Double returns the value of a key of type Double.
func (b *Broker) Double(name string) float64 { return b.get(name, Double).f }

// List returns the elements of a key of type List, or nil if it is empty or null. The caller must
// not modify the result.
func (b *Broker) List(name string) []string { return b.get(name, List).list }

// String returns the value of any key as text, or "" if it is null.
func (b *Broker) String(name string) string { return b.get(name).text }

// Value returns the value of any key as text, and whether it is null.
func (b *Broker) Value(name string) (value string, null bool) {
	s := b.get(name)
	return s.text, s.null
}

// IsSet reports whether any layer sets the key, even to its default value.
func (b *Broker) IsSet(name string) bool { return b.get(name).source != Default }

// Source returns where the value comes from.
func (b *Broker) Source(name string) Source { return b.get(name).source }

// Static returns the values of the static layer by key. Unlike Describe, it hides no secret.
func (b *Broker) Static() map[string]string {
	all := map[string]string{}
	maps.Copy(all, b.static)
	maps.Copy(all, b.extra)
	return all
}

// Extra returns, sorted, the configured keys that BrokerDefs does not list: listener-prefixed keys,
// unknown keys, and internal and Oncelog-specific keys that were set dynamically.
func (b *Broker) Extra() []string {
	keys := map[string]bool{}
	for _, l := range b.extraLayers() {
		for name := range l.values {
			keys[name] = true
		}
	}
	for _, l := range b.layers()[:2] {
		for name := range l.values {
			if d := brokerKeys().find(name); d.Internal || d.Own {
				keys[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(keys))
}

// extraLayers is like layers, but for the keys that are not in the table.
func (b *Broker) extraLayers() []layer {
	return []layer{
		{b.extraPerBroker, DynamicBroker},
		{b.extraDefault, DynamicDefaultBroker},
		{b.extra, StaticBroker},
	}
}

// ListenerValue returns the value of listener.name.LISTENER.KEY, and whether it is set.
func (b *Broker) ListenerValue(listener, key string) (string, bool) {
	s, ok := b.extra[prefixOf(listener)+key]
	return s, ok
}

// NodeID returns node.id, falling back to broker.id and then to 1. A single node whose file has
// neither accepts 1 in controller.quorum.voters, but runs as node 0, as Int("node.id") reports.
func (b *Broker) NodeID() int32 {
	switch {
	case !b.get("node.id").null:
		return int32(b.Int("node.id"))
	case b.Int("broker.id") >= 0:
		return int32(b.Int("broker.id"))
	}
	return 1
}

// LogDirs returns log.dirs, falling back to log.dir. The result is never empty.
func (b *Broker) LogDirs() []string {
	if dirs := b.List("log.dirs"); len(dirs) > 0 {
		return dirs
	}
	return b.List("log.dir")
}
