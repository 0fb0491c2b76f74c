package declare

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"oncelog/config"
	"oncelog/internal/setting"
	"oncelog/internal/shared"
	"oncelog/protocol"
)

// MaxFileBytes is the size of the largest file.
const MaxFileBytes = 64 << 20

// The sections of a file.
const (
	Topics   = "topics"
	Settings = "settings"
	Users    = "users"
	Rights   = "rights"
	Quotas   = "quotas"
)

var sections = []string{Topics, Settings, Users, Rights, Quotas}

// ownTopics hold the state of the coordinators and of a mirror.
var ownTopics = []string{
	"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata",
	"__mirror_samples",
}

// Decode reads a file in YAML or JSON. Its error is the first [Problem].
func Decode(data []byte) (*File, error) {
	if len(data) > MaxFileBytes {
		return nil, problemf(0, "the file is larger than 64 MiB: split it")
	}
	root, whole, err := parse(config.DecodeText(data))
	if err != nil {
		return nil, err
	}
	d := decoder{work: spareWork + 4*len(data)}
	entries := d.entries(root, "the file")
	fields := d.known(entries, "the file", sections)
	f := &File{Whole: whole}
	f.Topics = d.topics(fields[Topics])
	f.Settings = d.settings(fields[Settings])
	f.Users = d.users(fields[Users])
	f.Rights, f.ACLs = d.rights(fields[Rights])
	f.Quotas = d.quotas(fields[Quotas])
	if d.err != nil {
		return nil, d.err
	}
	for _, e := range entries {
		if !f.Has(e.key) {
			f.Empty = append(f.Empty, e.key)
		}
	}
	return f, nil
}

// Has reports whether a section has entries.
func (f *File) Has(section string) bool {
	sizes := map[string]int{
		Topics: len(f.Topics), Settings: len(f.Settings), Users: len(f.Users),
		Rights: len(f.Rights), Quotas: len(f.Quotas),
	}
	return sizes[section] > 0
}

// put adds an entry to a map that may be nil.
func put[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

func (d *decoder) topics(n *yaml.Node) (topics map[string]Topic) {
	for _, e := range d.entries(n, Topics) {
		if protocol.CheckTopicName(e.key) != nil {
			d.failf(e.line, "%.300q: a topic's name has 1 to 249 ASCII letters, digits and . _ -",
				e.key)
		}
		if slices.Contains(ownTopics, e.key) {
			d.failf(e.line, "%s holds the broker's own state: remove it from the file", e.key)
		}
		topics = put(topics, e.key, d.topic(e))
	}
	return topics
}

func (d *decoder) topic(e entry) Topic {
	what := "the topic " + e.key
	entries := d.entries(e.value, what)
	for _, field := range entries {
		if _, isSetting := config.TopicDef(field.key); isSetting {
			d.failf(field.line, `%s is a setting: put it below "settings:" of %s`, field.key, what)
		}
	}
	fields := d.known(entries, what, []string{"partitions", "replicationFactor", Settings})
	t := Topic{
		Line:       e.line,
		Partitions: d.count(fields["partitions"], "partitions", 31),
		Replicas:   d.count(fields["replicationFactor"], "replicationFactor", 15),
	}
	for _, s := range d.entries(fields[Settings], "the settings of "+e.key) {
		def, known := config.TopicDef(s.key)
		if !known && d.err == nil {
			d.failf(s.line, "%v", setting.UnknownOfTopic(s.key))
		}
		t.Settings = put(t.Settings, s.key, d.value(s, def, checkOfTopic))
	}
	return t
}

// checkOfTopic leaves it to the cluster whether a topic can be tiered.
func checkOfTopic(key, value string) error {
	if key == tiered && value == "true" {
		return nil
	}
	return config.CheckTopic(key, value)
}

// count returns a positive number of that many bits, or 0 if the node is absent.
func (d *decoder) count(n *yaml.Node, what string, bits int) int {
	if n == nil {
		return 0
	}
	text := d.text(n, what)
	count, err := strconv.ParseUint(integer(strings.TrimSpace(text)), 10, bits)
	if err != nil || count == 0 {
		d.failf(n.Line, "%s is %.100q: write a number from 1 to %d, or leave it out", what, text,
			1<<bits-1)
	}
	return int(count)
}

func (d *decoder) settings(n *yaml.Node) (settings map[string]Value) {
	hasValue := false
	for _, e := range d.entries(n, Settings) {
		if d.err != nil {
			break
		}
		if err := shared.CheckKey(e.key); err != nil {
			d.failf(e.line, "%v", err)
		}
		if e.key == shared.BucketURL {
			d.failf(e.line, `a bucket must be tested first: run "oncelog backup setup" instead`)
		}
		if IsOfPod(e.key) {
			d.failf(e.line, "only the chart's first pod sets %s: leave it out", e.key)
		}
		def, _ := config.BrokerDef(e.key)
		settings = put(settings, e.key, d.value(e, def, shared.Check))
		hasValue = hasValue || settings[e.key].Text != nil
	}
	if !hasValue {
		return nil
	}
	return settings
}

// value converts and checks the value of a setting.
func (d *decoder) value(e entry, def config.Def, check func(key, value string) error) Value {
	if d.resolve(e.value) == nil {
		return Value{Line: e.line}
	}
	var text string
	if def.Type == config.List {
		text = strings.Join(d.texts(e.value, e.key), ",")
	} else {
		text = d.text(e.value, e.key)
	}
	text, err := setting.Convert(e.key, canonical(def, text))
	if err == nil && len(text) > maxTextBytes {
		err = fmt.Errorf("%s is too long: the limit is 32,767 bytes", e.key)
	}
	if err == nil {
		err = check(e.key, text)
	}
	if err != nil {
		d.failf(e.line, "%.400v", err)
	}
	return Value{e.line, &text}
}
