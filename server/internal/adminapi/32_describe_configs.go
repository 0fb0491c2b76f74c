package adminapi

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/loglevel"
	"oncelog/network"
	"oncelog/server/internal/handler"
)

// DescribeConfigs (32), versions 1 to 4.
//
// Behavior
//   - Describes topics, this broker, the cluster defaults (broker ""), this broker's loggers,
//     groups, and client metrics subscriptions. Unknown groups and subscriptions have default
//     values.
//   - A topic lists all its configs, and the cluster defaults only those that are set. The loggers
//     are the Kafka loggers that have a counterpart here.
//   - The precedence is: the resource, dynamic broker configs, cluster defaults, the broker's file,
//     built-in defaults. Each level with a value is a synonym, and the first is the source.
//     Inherited values use the broker's config names.
//   - Configs that differ only in unit (log.retention.ms, .minutes, .hours) are synonyms. Those
//     that take precedence over the requested one are omitted.
//   - Passwords are always null.
//   - An empty or null name list selects all configs, and unknown names are ignored. Configs are
//     sorted by name, where Kafka uses hash order.
//   - ErrorMessage is "" on success and for an unknown topic.
//   - Results that exceed the network.ResponseBudget get INVALID_REQUEST.
//   - An unknown resource type fails the whole request with INVALID_REQUEST.
//
// Version notes: v3 adds types and optional documentation. Loggers always have empty documentation.

func (h *Handler) DescribeConfigs(
	_ *network.Request, req *kmsg.DescribeConfigsRequest,
) network.Pending {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	known := !slices.ContainsFunc(req.Resources, func(rr kmsg.DescribeConfigsRequestResource) bool {
		return configDescribers[rr.ResourceType] == nil
	})
	d := configDescriber{
		nodeID: h.NodeID, levels: h.Loggers, im: h.Image(), cfg: h.Config(),
		docs: req.IncludeDocumentation,
	}
	budget := new(network.ResponseBudget)
	topics := make(map[string]bool)
	for _, rr := range req.Resources {
		result := kmsg.DescribeConfigsResponseResource{
			ResourceType: rr.ResourceType, ResourceName: rr.ResourceName, ErrorMessage: new(""),
		}
		if known {
			first := rr.ResourceType == kmsg.ConfigResourceTypeTopic && !topics[rr.ResourceName]
			topics[rr.ResourceName] = topics[rr.ResourceName] || first
			err := handler.ErrResponseTooLarge
			if first || !budget.Exhausted() {
				d.asked = rr.ConfigNames
				result.Configs, err = configDescribers[rr.ResourceType](&d, rr.ResourceName)
				result.Configs = filterConfigs(result.Configs, rr.ConfigNames, req.IncludeSynonyms)
			}
			if !first && !budget.Spend(sizeOfConfigs(result.Configs)) {
				result.Configs = nil
				err = handler.ErrResponseTooLarge
			}
			if err != nil {
				result.ErrorCode = handler.ErrorCode(err)
				result.ErrorMessage = cmp.Or(handler.ErrorMessage(err), result.ErrorMessage)
			}
		} else {
			result.ErrorCode = kerr.InvalidRequest.Code
			result.ErrorMessage = new(handler.MalformedRequest)
		}
		resp.Resources = append(resp.Resources, result)
	}
	return network.Respond(resp)
}

type configResult = kmsg.DescribeConfigsResponseResourceConfig

// filterConfigs removes the configs and synonyms that were not requested.
func filterConfigs(results []configResult, names []string, synonyms bool) []configResult {
	if len(names) > 0 {
		requested := make(map[string]bool, len(names))
		for _, n := range names {
			requested[n] = true
		}
		results = slices.DeleteFunc(results, func(c configResult) bool {
			return !requested[c.Name]
		})
	}
	if !synonyms {
		for i := range results {
			results[i].ConfigSynonyms = nil
		}
	}
	return results
}

type describeFunc func(d *configDescriber, name string) ([]configResult, error)

// configDescribers maps each resource type to the method that lists its configs.
var configDescribers = map[kmsg.ConfigResourceType]describeFunc{
	kmsg.ConfigResourceTypeTopic:         (*configDescriber).topic,
	kmsg.ConfigResourceTypeBroker:        (*configDescriber).brokerOrCluster,
	kmsg.ConfigResourceTypeBrokerLogger:  (*configDescriber).loggers,
	kmsg.ConfigResourceTypeGroupConfig:   (*configDescriber).group,
	kmsg.ConfigResourceTypeClientMetrics: (*configDescriber).clientMetrics,
}

// configDescriber describes the resources of one request, from one image.
type configDescriber struct {
	nodeID int32
	levels *loglevel.Registry
	im     *cluster.Image
	cfg    *config.Broker
	docs   bool
	asked  []string // the keys that the present resource names
}

func (d *configDescriber) topic(name string) ([]configResult, error) {
	if err := cluster.CheckTopicName(name); err != nil {
		return nil, err
	}
	if d.im.Topic(name) == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	own := d.im.Config(kmsg.ConfigResourceTypeTopic, name)
	names := namesOf(config.TopicDefs())
	for key := range own { // internal configs are listed only if set
		if !slices.Contains(names, key) {
			names = append(names, key)
		}
	}
	return d.results(names, func(key string) (config.Entry, bool) {
		return d.cfg.DescribeTopic(key, own)
	}), nil
}

func (d *configDescriber) group(name string) ([]configResult, error) {
	if name == "" {
		return nil, handler.WithMessage(kerr.InvalidRequest, "Group name must not be empty")
	}
	own := d.im.Config(kmsg.ConfigResourceTypeGroupConfig, name)
	return d.results(namesOf(config.GroupDefs()), func(key string) (config.Entry, bool) {
		return d.cfg.DescribeGroup(key, own)
	}), nil
}

// clientMetrics describes a subscription. Subscriptions inherit no configs.
func (d *configDescriber) clientMetrics(name string) ([]configResult, error) {
	if name == "" {
		return nil, handler.WithMessage(kerr.InvalidRequest,
			"Client metrics subscription name must not be empty")
	}
	own := d.im.Config(kmsg.ConfigResourceTypeClientMetrics, name)
	var results []configResult
	for _, def := range config.ClientMetricsDefs() {
		e := config.Entry{Def: def, Value: def.Default, Source: config.Default}
		if value, ok := own[def.Name]; ok {
			e.Value = value
			e.Source = config.Source(kmsg.ConfigSourceClientMetricsConfig)
			e.Synonyms = []config.Synonym{{Name: def.Name, Value: value, Source: e.Source}}
		}
		results = append(results, d.result(e))
	}
	return results, nil
}

// brokerOrCluster describes this broker, or the cluster defaults if name is empty.
func (d *configDescriber) brokerOrCluster(name string) ([]configResult, error) {
	if name == "" {
		return d.clusterDefaults(), nil
	}
	err := d.checkBroker(name, "Unexpected broker id, expected %d or empty string, but received %s")
	if err != nil {
		return nil, err
	}
	names := append(namesOf(config.BrokerDefs()), d.cfg.Extra()...)
	// Kafka's list lacks Oncelog's own keys, which a mirror asks for by name. Only those that
	// can be set dynamically are added, because the others may have a login in a URL.
	for _, key := range d.asked {
		def, _ := config.BrokerDef(key)
		if def.Own && def.Scope == config.ClusterWide && !slices.Contains(names, key) {
			names = append(names, key)
		}
	}
	return d.results(names, d.cfg.Describe), nil
}

func (d *configDescriber) clusterDefaults() []configResult {
	set := d.im.Config(kmsg.ConfigResourceTypeBroker, "")
	return d.results(slices.Collect(maps.Keys(set)), func(key string) (config.Entry, bool) {
		e, ok := d.cfg.Describe(key)
		e.Value = set[key]
		e.Source = config.DynamicDefaultBroker
		if e.Def.Sensitive {
			e.Value = ""
		}
		e.Null = e.Def.Sensitive
		e.Synonyms = []config.Synonym{{Name: key, Value: e.Value, Null: e.Null, Source: e.Source}}
		return e, ok
	})
}

// checkBroker checks that name is this node's ID. Like Java, it allows a sign and leading zeros.
func (d *configDescriber) checkBroker(name, unexpected string) error {
	id, err := strconv.ParseInt(name, 10, 32)
	if err != nil {
		return handler.WithMessage(kerr.InvalidRequest,
			"Broker id must be an integer, but it is: %s", name)
	}
	if int32(id) != d.nodeID {
		return handler.WithMessage(kerr.InvalidRequest, unexpected, d.nodeID, name)
	}
	return nil
}

func (d *configDescriber) loggers(name string) ([]configResult, error) {
	if name == "" {
		return nil, handler.WithMessage(kerr.InvalidRequest, "Broker id must not be empty")
	}
	if err := d.checkBroker(name, "Unexpected broker id, expected %d but received %s"); err != nil {
		return nil, err
	}
	names, levels := d.levels.Describe()
	results := make([]configResult, len(names))
	for i := range names {
		results[i] = kmsg.NewDescribeConfigsResponseResourceConfig()
		results[i].Name = names[i]
		results[i].Value = &levels[i]
		results[i].Source = kmsg.ConfigSourceDynamicBrokerLoggerConfig
		results[i].Documentation = new("")
	}
	return results, nil
}

func namesOf(defs []config.Def) []string {
	names := make([]string, len(defs))
	for i := range defs {
		names[i] = defs[i].Name
	}
	return names
}

// results describes the named configs, sorted by name.
func (d *configDescriber) results(
	names []string, describe func(string) (config.Entry, bool),
) []configResult {
	slices.Sort(names)
	results := make([]configResult, 0, len(names))
	for _, name := range names {
		if e, ok := describe(name); ok {
			results = append(results, d.result(e))
		}
	}
	return results
}

func (d *configDescriber) result(e config.Entry) configResult {
	result := kmsg.NewDescribeConfigsResponseResourceConfig()
	result.Name = e.Def.Name
	result.ReadOnly = e.Def.ReadOnly
	result.IsSensitive = e.Def.Sensitive
	result.ConfigType = kmsg.ConfigType(e.Def.Type)
	result.Source = kmsg.ConfigSource(e.Source)
	result.Value = unlessNull(e.Value, e.Null)
	for _, s := range e.Synonyms {
		result.ConfigSynonyms = append(result.ConfigSynonyms,
			kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
				Name: s.Name, Value: unlessNull(s.Value, s.Null),
				Source: kmsg.ConfigSource(s.Source)})
	}
	if d.docs {
		result.Documentation = &e.Def.Doc
	}
	return result
}

func unlessNull(value string, null bool) *string {
	if null {
		return nil
	}
	return &value
}

// sizeOfConfigs estimates the encoded size of configs.
func sizeOfConfigs(configs []configResult) int {
	n := 0
	for i := range configs {
		c := &configs[i]
		n += 16 + len(c.Name) + handler.SizeOf(c.Value) + handler.SizeOf(c.Documentation)
		for j := range c.ConfigSynonyms {
			n += 8 + len(c.ConfigSynonyms[j].Name) + handler.SizeOf(c.ConfigSynonyms[j].Value)
		}
	}
	return n
}
