package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

type configEntry = kmsg.DescribeConfigsResponseResourceConfig

func describeConfigs(
	ctx context.Context, to kmsg.Requestor, kind kmsg.ConfigResourceType, name string,
) ([]configEntry, error) {
	req := kmsg.DescribeConfigsRequest{
		Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kind, ResourceName: name},
		},
		IncludeSynonyms: true,
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil || len(resp.Resources) == 0 {
		return nil, cmp.Or(err, kclient.ErrIncomplete)
	}
	r := resp.Resources[0]
	return r.Configs, kclient.CodeError(r.ErrorCode, r.ErrorMessage)
}

// onBroker reports whether requests about e must go to one particular broker.
func (e entity) onBroker() bool {
	return e.name != "" && (e.resource == kmsg.ConfigResourceTypeBroker ||
		e.resource == kmsg.ConfigResourceTypeBrokerLogger)
}

// ownerOf returns where to send the requests about e.
func ownerOf(ctx context.Context, c *kclient.Client, e entity) (kmsg.Requestor, error) {
	if !e.onBroker() {
		return c, nil
	}
	if _, err := c.Metadata(ctx, kclient.NamedTopics()); err != nil {
		return nil, err
	}
	id, _ := strconv.Atoi(e.name)
	switch address := c.Brokers[int32(id)]; {
	case address == "":
		return nil, failf("The cluster has no broker %s.", e.name)
	case len(c.Brokers) > 1:
		return c.At(address), nil
	}
	// The only broker is the bootstrap server, whatever address it advertises.
	return c, nil
}

// resourceNames returns the names of all entities of a type, sorted.
func resourceNames(
	ctx context.Context, c *kclient.Client, kind kmsg.ConfigResourceType,
) (names []string, err error) {
	req := kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kind)}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	if kind == kmsg.ConfigResourceTypeGroupConfig {
		groups, err := c.ListGroups(ctx, nil, nil)
		if err != nil {
			return nil, err
		}
		names = mapSlice(groups, groupID)
	}
	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	return slices.Compact(names), kclient.CodeError(resp.ErrorCode, nil)
}

func describeResources(ctx context.Context, c *command, e entity) error {
	names, err := resourceNames(ctx, c.Client, e.resource)
	if err != nil {
		return err
	}
	if e.hasDefault {
		names = append(names, "")
	}
	if !e.all {
		if !slices.Contains(names, e.name) && !c.has("all") {
			c.printf("The %s '%s' doesn't exist and doesn't have dynamic config.\n",
				e.singular(), e.name)
			return nil
		}
		names = []string{e.name}
	}
	for _, e.name = range names {
		if err := describeResource(ctx, c, e); err != nil {
			return err
		}
	}
	return nil
}

func describeResource(ctx context.Context, c *command, e entity) error {
	switch {
	case e.name == "":
		e.source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		c.printf("Default configs for %s in the cluster are:\n", e.plural)
	case c.has("all"):
		c.printf("All configs for %s %s are:\n", e.singular(), e.name)
	default:
		c.printf("Dynamic configs for %s %s are:\n", e.singular(), e.name)
	}
	to, err := ownerOf(ctx, c.Client, e)
	if err != nil {
		return err
	}
	configs, err := describeConfigs(ctx, to, e.resource, e.name)
	slices.SortFunc(configs, func(a, b configEntry) int { return cmp.Compare(a.Name, b.Name) })
	for _, entry := range configs {
		if entry.Source == e.source || c.has("all") {
			c.printf("  %s=%s sensitive=%t synonyms={%s}\n",
				entry.Name, orNull(entry.Value), entry.IsSensitive,
				strings.Join(mapSlice(entry.ConfigSynonyms, formatSynonym), ", "))
		}
	}
	return err
}

func formatSynonym(s kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) string {
	text := fmt.Sprintf("%s:%s=%s", s.Source, s.Name, orNull(s.Value))
	if s.Source == kmsg.ConfigSourceClientMetricsConfig ||
		s.Source == kmsg.ConfigSourceGroupConfig {
		return "DYNAMIC_" + text
	}
	return text
}

func alterResource(ctx context.Context, c *command, e entity, changes map[string]*string) error {
	to, err := ownerOf(ctx, c.Client, e)
	if err != nil {
		return err
	}
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: e.resource, ResourceName: e.name,
	}
	for _, key := range sortedKeys(changes) {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: changes[key]}
		if change.Value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, change)
	}
	req := kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource},
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil || len(resp.Resources) == 0 {
		return cmp.Or(err, kclient.ErrIncomplete)
	}
	return kclient.CodeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}
