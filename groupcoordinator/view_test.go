package groupcoordinator

import (
	"context"
	"iter"
	"maps"
	"strconv"
	"strings"
	"testing"

	"oncelog/config"
	"oncelog/coordinator"
)

// fakeView is a View. The harness replaces it with every change.
type fakeView struct {
	version int64
	topics  map[string]Topic
	racks   []string // of every partition
	broker  *config.Broker
	configs map[string]string // of every group
}

func (v fakeView) Version() int64                 { return v.version }
func (v fakeView) Racks([16]byte, int32) []string { return append([]string(nil), v.racks...) }
func (v fakeView) Config(string) *config.Group    { return v.broker.Group(v.configs) }

func (v fakeView) Topic(name string) (Topic, bool) {
	t, ok := v.topics[name]
	return t, ok
}

func (v fakeView) TopicByID(id [16]byte) (Topic, bool) {
	for _, t := range v.topics {
		if t.ID == id {
			return t, true
		}
	}
	return Topic{}, false
}

func (v fakeView) Topics() iter.Seq[Topic] {
	return func(yield func(Topic) bool) {
		for _, name := range sortedKeys(v.topics) {
			if !yield(v.topics[name]) {
				return
			}
		}
	}
}

func brokerConfig(tb testing.TB, settings map[string]string) *config.Broker {
	var o config.LoadOptions
	for _, key := range sortedKeys(settings) {
		o.Set = append(o.Set, key+"="+settings[key])
	}
	b, _, err := config.Load(o)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

// commands holds the script commands that other files add. One that needs a caller takes it from
// h.token.
var commands = map[string]func(h *harness, a args){
	// topics t=4 u=0 sets partition counts, and deletes a topic with 0. The first letter of a name
	// determines the topic's id.
	"topics": func(h *harness, a args) {
		topics := map[string]Topic{}
		maps.Copy(topics, h.view.topics)
		for name := range a {
			topics[name] = Topic{fakeTopicID(name), name, int32(a.number(name, 0))}
			if topics[name].Partitions == 0 {
				delete(topics, name)
			}
		}
		h.view.topics = topics
		h.view.version++
	},
	"racks": func(h *harness, a args) {
		h.view.racks = a.list("all")
		h.view.version++
	},
	// broker and group-config replace the broker's settings and the overrides of all groups.
	"broker":       func(h *harness, a args) { h.view.broker = brokerConfig(h.tb, a) },
	"group-config": func(h *harness, a args) { h.view.configs = a },
	// effects runs the effects that have been emitted so far.
	"effects": func(h *harness, _ args) {
		effects := h.effects
		h.effects = nil
		for _, e := range effects {
			run, ok := e.(task)
			if !ok {
				run = task(e.(computation))
			}
			h.apply(run(context.Background())(h.m, h.now), coordinator.Token{})
		}
	},
}

// Other files add the formats of their kinds here.
var (
	recordFormats = map[kind]func(keyType int16, name string, value []byte) string{}
	groupFormats  = map[kind]func(g modernGroup) string{} // hard state
	replyFormats  []func(reply any) string                // "" for a reply of another type
)

func describeModernRecord(t int16, r coordinator.Record) string {
	id, _ := groupOfKey(r.Key)
	name := ""
	if modernKeys[t].named {
		name = string(r.Key[6+len(id):])
	}
	head := strings.TrimSpace("type " + strconv.Itoa(int(t)) + " " + id + " " + name)
	format := recordFormats[modernKeys[t].kind]
	switch {
	case r.Value == nil:
		return head + " tombstone"
	case format == nil:
		return head
	}
	return head + ": " + format(t, name, r.Value[2:])
}

// The expected hash is from a record that Kafka 4.4.0 wrote.
func TestMetadataHashMatchesKafka(t *testing.T) {
	const name = "ct-ed9f30-1"
	id := [16]byte(unhex("f2f9e1ef823643fd80d571e5f2d448ce"))
	v := fakeView{topics: map[string]Topic{name: {id, name, 4}}}
	var hashes topicHashes
	if got := uint64(hashes.metadataHash(v, []string{"absent", name})); got != 0xf899840d016acd44 {
		t.Errorf("hash is %x", got)
	}
	if got := hashes.metadataHash(v, []string{"absent"}); got != 0 {
		t.Errorf("hash without topics is %x", got)
	}
}
