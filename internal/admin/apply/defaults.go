package apply

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/survey"
)

// defaultsTime is how long a broker may take to tell what a topic inherits.
const defaultsTime = 10 * time.Second

// Inherited returns what a topic's settings are on the brokers that answer, by key. Without a value
// of its own, a topic has each node's default, and those may differ.
func Inherited(
	ctx context.Context, c survey.Cluster, topic string, keys []string,
) (map[string]declare.Defaults, error) {
	meta, err := survey.Metadata(ctx, c, []string{topic})
	if err != nil {
		return nil, err
	}
	req := kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: keys},
	}}
	ctx, cancel := context.WithTimeout(ctx, defaultsTime)
	defer cancel()
	answers := make([][]kmsg.DescribeConfigsResponseResourceConfig, len(meta.Brokers))
	var asking sync.WaitGroup
	for i, b := range meta.Brokers {
		asking.Go(func() {
			resp, err := new(req).RequestWith(ctx, survey.At(c, b.NodeID))
			if err == nil && len(resp.Resources) == 1 {
				answers[i] = resp.Resources[0].Configs
			}
		})
	}
	asking.Wait()
	values := map[string]declare.Defaults{}
	for _, key := range keys {
		values[key] = declare.Defaults{}
	}
	for i, configs := range answers {
		for _, e := range configs {
			if values[e.Name] != nil && e.Value != nil {
				values[e.Name][meta.Brokers[i].NodeID] = *e.Value
			}
		}
	}
	return values, nil
}

// readDefaults fills State.Defaults for the settings that a file adds to existing topics. All
// topics inherit the same, so it asks once for each key.
func readDefaults(ctx context.Context, c survey.Cluster, f *declare.File, s *declare.State) error {
	s.Defaults = map[string]declare.Defaults{}
	for name, t := range s.Topics {
		var keys []string
		for key := range f.Topics[name].Settings {
			_, isInherited := t.Inherited[key]
			if isInherited && s.Defaults[key] == nil && declare.DecidesDeletion(key) {
				keys = append(keys, key)
			}
		}
		if keys == nil {
			continue
		}
		values, err := Inherited(ctx, c, name, keys)
		if err != nil {
			return err
		}
		maps.Copy(s.Defaults, values)
	}
	return nil
}

// Holders returns the nodes that have a replica of a topic, also those that are down.
func Holders(t kmsg.MetadataResponseTopic) (nodes []int32) {
	for _, p := range t.Partitions {
		for _, node := range p.Replicas {
			if !slices.Contains(nodes, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}
