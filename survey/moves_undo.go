package survey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These settings of a topic and of a node hold an undo as JSON. One request writes an undo together
// with the throttle, so a later run on any machine can put the earlier values back.
const (
	savedLists = "saved.replication.throttled.replicas"
	savedRates = "saved.replication.throttled.rates"
)

// An undo has the settings of one topic or node that a throttle has replaced, by their keys.
type undo map[string]replacedValue

type replacedValue struct {
	Was string `json:"was"` // "" if it was not set
	Sum uint32 `json:"sum"` // of the throttle's value, which may be long
}

func sumOf(value string) uint32 { return crc32.ChecksumIEEE([]byte(value)) }

// earlier returns what a key would be without the throttle. A value that somebody else has set
// since then is meant to stay.
func (u undo) earlier(key, present string) string {
	if v, ok := u[key]; ok && v.Sum == sumOf(present) {
		return v.Was
	}
	return present
}

// replace returns the undo for setting values over the present settings.
func (u undo) replace(present, values map[string]string) undo {
	next := undo{}
	for key, value := range values {
		next[key] = replacedValue{u.earlier(key, present[key]), sumOf(value)}
	}
	return next
}

// reversal returns the changes that end the throttle, and delete the undo in the setting saved.
func (u undo) reversal(present map[string]string, saved string) map[string]string {
	changes := map[string]string{saved: ""}
	for key, v := range u {
		// A broker that has not applied the throttle yet still shows the earlier value.
		if u.earlier(key, present[key]) == v.Was {
			changes[key] = v.Was
		}
	}
	return changes
}

func (u undo) hasValues() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(u)),
		func(v replacedValue) bool { return v.Was != "" })
}

func (u undo) String() string {
	data, _ := json.Marshal(u) // It has only strings and numbers.
	return string(data)
}

// parseUndo returns what text has about the given keys, or nil.
func parseUndo(text string, keys ...string) (u undo) {
	if json.Unmarshal([]byte(text), &u) != nil {
		return nil
	}
	maps.DeleteFunc(u, func(key string, _ replacedValue) bool {
		return !slices.Contains(keys, key)
	})
	return u
}

// A TemporaryThrottle limits reassignments, and afterwards puts back the settings that it has
// replaced. The zero value is ready, and can put back the throttle of an earlier run. It is owned
// by one goroutine.
type TemporaryThrottle struct {
	// Unsaved means that there were earlier values, and that the brokers cannot store them. Only
	// this TemporaryThrottle can put them back then.
	Unsaved bool

	topics map[string]undo
	nodes  map[int32]undo
}

// ofTopic prefers the stored undo, because another run may have changed the throttle.
func (t *TemporaryThrottle) ofTopic(name string, present map[string]string) undo {
	if u := parseUndo(present[savedLists], leaderList, followerList); u != nil {
		return u
	}
	return t.topics[name]
}

func (t *TemporaryThrottle) ofNode(id int32, present map[string]string) undo {
	if u := parseUndo(present[savedRates], leaderRate, followerRate); u != nil {
		return u
	}
	return t.nodes[id]
}

// Set is like [ThrottleMoves], but keeps a list of "*", and saves what it replaces. It is called at
// most once.
func (t *TemporaryThrottle) Set(
	ctx context.Context, c Cluster, moves map[TopicPartition]Reassignment, bytesPerSecond int64,
) ([]Silence, error) {
	lists, nodes := listsFor(moves)
	stored, err := t.setLists(ctx, c, lists)
	if err != nil {
		return nil, err
	}
	present, away, err := ownRates(ctx, c)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(present,
		func(id int32, _ map[string]string) bool { return !slices.Contains(nodes, id) })
	away = slices.DeleteFunc(away, func(s Silence) bool { return !slices.Contains(nodes, s.Node) })
	rate := fmt.Sprint(bytesPerSecond)
	changes := map[int32]map[string]string{}
	t.nodes = map[int32]undo{}
	for id, own := range present {
		changes[id] = map[string]string{leaderRate: rate, followerRate: rate}
		t.nodes[id] = t.ofNode(id, own).replace(own, changes[id])
		if stored {
			changes[id][savedRates] = t.nodes[id].String()
		} else if t.nodes[id].hasValues() {
			t.Unsaved = true
		}
	}
	failed, err := writeEachNode(ctx, c, changes)
	return append(away, failed...), err
}

// setLists reports whether the brokers have stored the undos.
func (t *TemporaryThrottle) setLists(
	ctx context.Context, c Cluster, lists settings,
) (stored bool, err error) {
	present, err := topicSettings(ctx, c, slices.Sorted(maps.Keys(lists)),
		leaderList, followerList, savedLists)
	if err != nil {
		return false, err
	}
	t.topics = map[string]undo{}
	for name, values := range lists {
		maps.DeleteFunc(values, func(key, _ string) bool { return present[name][key] == "*" })
		t.topics[name] = t.ofTopic(name, present[name]).replace(present[name], values)
		values[savedLists] = t.topics[name].String()
	}
	err = writeSettings(ctx, At(c, AnyNode), kmsg.ConfigResourceTypeTopic, lists)
	if !errors.Is(err, kerr.InvalidConfig) {
		return true, err
	}
	// Kafka and v0.5.0 do not know the setting.
	for name, values := range lists {
		values[savedLists] = ""
		t.Unsaved = t.Unsaved || t.topics[name].hasValues()
	}
	return false, writeSettings(ctx, At(c, AnyNode), kmsg.ConfigResourceTypeTopic, lists)
}

// An UndoneThrottle is the result of [TemporaryThrottle.PutBack].
type UndoneThrottle struct {
	Found    bool      // a throttle has ended
	Restored bool      // some settings had earlier values
	Away     []Silence // the nodes that may still have the throttle's rate
}

// PutBack ends the throttle of the selected topics, and of all nodes, except where the given
// reassignments need it.
func (t *TemporaryThrottle) PutBack(
	ctx context.Context, c Cluster, selects func(topic string) bool,
	keep map[TopicPartition]Reassignment,
) (result UndoneThrottle, err error) {
	present, err := allLists(ctx, c)
	if err != nil {
		return result, err
	}
	busyTopics := map[string]bool{}
	busyNodes := map[int32]bool{}
	for p, m := range keep {
		busyTopics[p.Topic] = true
		for _, id := range m.Replicas {
			busyNodes[id] = busyNodes[id] || t.ofTopic(p.Topic, present[p.Topic]) != nil
		}
	}
	lists := settings{}
	for name, values := range present {
		u := t.ofTopic(name, values)
		if (u != nil || values[savedLists] != "") && selects(name) && !busyTopics[name] {
			lists[name] = u.reversal(values, savedLists)
			result.Restored = result.Restored || u.hasValues()
		}
	}
	own, away, err := ownRates(ctx, c)
	if err != nil {
		return result, err
	}
	rates := map[int32]map[string]string{}
	for id, values := range own {
		if u := t.ofNode(id, values); (u != nil || values[savedRates] != "") && !busyNodes[id] {
			rates[id] = u.reversal(values, savedRates)
			result.Restored = result.Restored || u.hasValues()
		}
	}
	result.Found = len(lists)+len(rates) > 0
	if !result.Found {
		return result, nil
	}
	// The lists come last, because "cluster" warns of them if this is cut short.
	failed, err := writeEachNode(ctx, c, rates)
	result.Away = append(away, failed...)
	if err != nil {
		return result, err
	}
	return result, writeSettings(ctx, At(c, AnyNode), kmsg.ConfigResourceTypeTopic, lists)
}

// RemoveUnlistedRates deletes the nodes' own rates if no topic has a list of throttled replicas.
// It returns the nodes that had a rate, and those whose rates are unknown or stay.
func RemoveUnlistedRates(
	ctx context.Context, c Cluster, removedLists []string,
) (nodes []int32, away []Silence, err error) {
	lists, err := allLists(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	for name, list := range lists {
		// The broker that answers may not have applied the removal yet.
		if list[leaderList]+list[followerList] != "" && !slices.Contains(removedLists, name) {
			return nil, nil, nil
		}
	}
	own, away, err := ownRates(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	maps.DeleteFunc(own, func(_ int32, values map[string]string) bool { return values == nil })
	nodes = slices.Sorted(maps.Keys(own))
	failed, err := Throttles{Nodes: nodes}.Remove(ctx, c)
	return nodes, append(away, failed...), err
}

// allLists has an entry for each topic, with its lists of throttled replicas and their undo.
func allLists(ctx context.Context, c Cluster) (settings, error) {
	topics, err := ListTopics(ctx, c)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, topic := range topics {
		names = append(names, topic.Name)
	}
	lists, err := topicSettings(ctx, c, names, leaderList, followerList, savedLists)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if _, ok := lists[name]; !ok {
			lists[name] = nil
		}
	}
	return lists, nil
}

// ownRates returns the rates that were set for each node alone, and their undo.
func ownRates(ctx context.Context, c Cluster) (map[int32]map[string]string, []Silence, error) {
	own := func(s kmsg.ConfigSource) bool { return s == kmsg.ConfigSourceDynamicBrokerConfig }
	return EachNode(ctx, c, func(ctx context.Context, id int32) (map[string]string, error) {
		name := fmt.Sprint(id)
		found, err := readSettings(ctx, At(c, id), kmsg.ConfigResourceTypeBroker, []string{name},
			own, leaderRate, followerRate, savedRates)
		return found[name], err
	})
}
