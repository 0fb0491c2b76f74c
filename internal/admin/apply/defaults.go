package apply

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/survey"
)

// defaultsTime is how long a broker may take to tell what a topic inherits.
const defaultsTime = 10 * time.Second

// unlimited stands for the value of a broker that does not answer. Every limit keeps less.
const unlimited = "-1"

// Inherited returns the values that a topic's settings have on the brokers that are up, by key.
// Without a value of its own, a topic has each node's default, and those may differ.
func Inherited(
	ctx context.Context, c survey.Cluster, topic string, keys []string,
) (map[string][]string, error) {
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
	values := map[string][]string{}
	for _, configs := range answers {
		for _, key := range keys {
			value := unlimited
			for _, e := range configs {
				if e.Name == key && e.Value != nil {
					value = *e.Value
				}
			}
			values[key] = append(values[key], value)
		}
	}
	return values, nil
}

// readDefaults fills State.Defaults for the settings that a file adds to existing topics. All
// topics inherit the same, so it asks once for each key.
func readDefaults(ctx context.Context, c survey.Cluster, f *declare.File, s *declare.State) error {
	s.Defaults = map[string][]string{}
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
