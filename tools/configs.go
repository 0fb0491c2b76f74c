package tools

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
)

const configsHelp = `Usage: kafka-configs --bootstrap-server HOST:PORT ACTION ENTITY [OPTION]...

Actions:
  --describe                     print dynamic configs
  --alter                        add or delete configs

Entities:
  --entity-type TYPE...          topics, brokers, broker-loggers, groups,
                                 client-metrics, users, clients or ips
  --entity-name NAME...          the entity of that type
  --entity-default               the default for brokers, users, clients or ips
  --topic NAME                   short for a type and a name, as are:
  --broker ID
  --broker-logger ID
  --group NAME
  --client-metrics NAME
  --user NAME
  --client NAME
  --ip ADDRESS
  --broker-defaults              short for a type and its default, as are:
  --user-defaults
  --client-defaults
  --ip-defaults

Options:
  --all                          with --describe: also static configs, defaults
  --add-config LIST              configs to set, as in k1=v1,k2=[v2,v3]
  --add-config-file FILE         configs to set, as a properties file
  --delete-config KEYS...        configs to remove, comma-separated
` + commonHelp

// entityType is a value of --entity-type. Each type has either configs or quotas.
type entityType struct {
	plural, option string
	hasDefault     bool
	resource       kmsg.ConfigResourceType
	source         kmsg.ConfigSource // source of its dynamic configs
	quota          string            // its name in the quota APIs
}

// entityTypes is in the order in which Kafka reads the short options.
var entityTypes = []entityType{
	{
		plural: "topics", option: "topic",
		resource: kmsg.ConfigResourceTypeTopic,
		source:   kmsg.ConfigSourceDynamicTopicConfig,
	},
	{plural: "clients", option: "client", hasDefault: true, quota: "client-id"},
	{plural: "users", option: "user", hasDefault: true, quota: "user"},
	{
		plural: "brokers", option: "broker", hasDefault: true,
		resource: kmsg.ConfigResourceTypeBroker,
		source:   kmsg.ConfigSourceDynamicBrokerConfig,
	},
	{
		plural: "broker-loggers", option: "broker-logger",
		resource: kmsg.ConfigResourceTypeBrokerLogger,
		source:   kmsg.ConfigSourceDynamicBrokerLoggerConfig,
	},
	{plural: "ips", option: "ip", hasDefault: true, quota: "ip"},
	{
		plural: "client-metrics", option: "client-metrics",
		resource: kmsg.ConfigResourceTypeClientMetrics,
		source:   kmsg.ConfigSourceClientMetricsConfig,
	},
	{
		plural: "groups", option: "group",
		resource: kmsg.ConfigResourceTypeGroupConfig,
		source:   kmsg.ConfigSourceGroupConfig,
	},
}

func (t entityType) singular() string { return strings.TrimSuffix(t.plural, "s") }

type entity struct {
	entityType
	name string // "" is the default
	all  bool   // no name was given
}

// parseEntities returns one entity, or a user and a client.
func parseEntities(c *command) (entities []entity, err error) {
	for _, suffix := range []string{"", "-defaults"} {
		for _, t := range entityTypes {
			if c.has(t.option) && c.value(t.option) == "" {
				return nil, usagef("--%s cannot be empty", t.option)
			}
			if c.has(t.option + suffix) {
				entities = append(entities, entity{entityType: t, name: c.value(t.option + suffix)})
			}
		}
	}
	if entities != nil && len(c.among("entity-type entity-name entity-default")) > 0 {
		return nil,
			usagef("--entity-{type,name,default} should not be used in conjunction with " +
				"specific entity flags")
	}
	plurals := mapSlice(entityTypes, func(t entityType) string { return t.plural })
	for _, plural := range c.values("entity-type") {
		i := slices.Index(plurals, plural)
		if i < 0 {
			return nil, usagef("Invalid entity type %s, the entity type must be one of %s",
				plural, strings.Join(plurals, ", "))
		}
		entities = append(entities, entity{entityType: entityTypes[i], all: true})
	}
	if entities == nil {
		return nil, usagef("At least one entity type must be specified")
	}
	quotas := mapSlice(entities, func(e entity) string { return e.quota })
	slices.Sort(quotas)
	if len(quotas) > 1 && !slices.Equal(quotas, []string{"client-id", "user"}) {
		return nil,
			usagef("Only 'users' and 'clients' entity types may be specified together")
	}
	unnamed := entities
	for _, g := range c.given {
		switch {
		case g.name != "entity-name" && g.name != "entity-default":
		case g.name == "entity-name" && g.value == "":
			return nil, usagef(
				"--entity-name cannot be empty; for the default use --entity-default")
		case len(unnamed) == 0:
			return nil, usagef("More entity names specified than entity types")
		default:
			unnamed[0].name = g.value
			unnamed[0].all = false
			unnamed = unnamed[1:]
		}
	}
	for _, e := range entities {
		switch {
		case e.all && c.has("alter"), !e.all && e.name == "" && !e.hasDefault:
			return nil, usagef("An entity name must be specified for %s", e.plural)
		case e.onBroker() && !validValue("N", e.name):
			return nil, usagef(
				"The entity name for %s must be a valid integer broker id, found: %s",
				e.plural, e.name)
		}
	}
	return entities, nil
}

// parseChanges returns the new value of each key to alter, nil to delete it.
func parseChanges(c *command) (map[string]*string, error) {
	changes := map[string]*string{}
	for key := range strings.FieldsSeq(strings.ReplaceAll(c.value("delete-config"), ",", " ")) {
		changes[key] = nil
	}
	p := c.properties("add-config-file", "")
	pairs := regexp.MustCompile(`(?:\[[^]]*]|[^,])+`) // commas inside brackets do not split
	for _, pair := range pairs.FindAllString(c.value("add-config"), -1) {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			p.Failf(`Invalid entity config: all configs to be added must be in the format ` +
				`"key=val" or "key=[val1,val2]".`)
		}
		value = strings.NewReplacer("[", "", "]", "").Replace(value)
		p.Values[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}
	for key, value := range p.Values {
		if _, ok := changes[key]; ok {
			p.Failf("%s cannot be both added and deleted", key)
		}
		changes[key] = &value
	}
	if len(c.among("add-config add-config-file delete-config")) == 0 {
		p.Failf("At least one of --add-config, --add-config-file, or --delete-config must be " +
			"specified with --alter")
	}
	return changes, p.Err
}

func runConfigs(ctx context.Context, c *command) error {
	if len(c.among("describe alter")) != 1 {
		return usagef("Command must include exactly one action: --describe, --alter")
	}
	entities, err := parseEntities(c)
	err = cmp.Or(err, c.exclusive("add-config add-config-file describe"),
		c.exclusive("delete-config describe"), c.exclusive("all alter"))
	if err != nil {
		return err
	}
	e := entities[0]
	if c.has("describe") {
		if err := c.connect(kclient.QueryTimeout); err != nil {
			return err
		}
		if e.quota != "" {
			return describeQuotas(ctx, c, entities)
		}
		return describeResources(ctx, c, e)
	}
	changes, err := parseChanges(c)
	err = cmp.Or(err, c.connect(kclient.ChangeTimeout))
	switch {
	case err != nil:
	case e.quota == "":
		err = alterResource(ctx, c, e, changes)
	case slices.ContainsFunc(sortedKeys(changes), isSCRAMMechanism):
		err = alterCredentials(ctx, c, entities, changes)
	default:
		err = alterQuotas(ctx, c, entities, changes)
	}
	switch {
	case err != nil:
	case e.name == "":
		c.printf("Completed updating default config for %s in the cluster.\n", e.plural)
	default:
		c.printf("Completed updating config for %s %s.\n", e.singular(), e.name)
	}
	return err
}
