package inspect

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
)

// planGroupConfigs adds the settings of Kafka's groups to the journal, if the groups themselves are
// imported. image is nil for a new node.
func (m *importer) planGroupConfigs(image *cluster.Image, sources []*source) {
	all := map[string]map[string]string{}
	for _, s := range sources {
		if s.kafka != nil {
			maps.Copy(all, s.kafka.groupConfigs)
		}
	}
	withGroups := slices.ContainsFunc(m.journal.Topics,
		func(t plannedTopic) bool { return t.Name == cluster.ConsumerOffsets })
	for _, group := range slices.Sorted(maps.Keys(all)) {
		configs := all[group]
		for _, key := range slices.Sorted(maps.Keys(configs)) {
			if err := config.CheckGroup(key, configs[key]); err != nil && withGroups {
				m.printf("group %q: setting %s=%s is not imported: %v",
					group, key, configs[key], err)
				delete(configs, key)
			}
		}
		if image != nil && image.Config(kmsg.ConfigResourceTypeGroupConfig, group) != nil ||
			len(configs) == 0 {
			delete(all, group)
		}
	}
	switch {
	case len(all) == 0:
	case withGroups:
		m.journal.GroupConfigs = all
		m.printf("groups with settings: %d", len(all))
	default:
		m.printf("the settings of groups are imported only with %s", cluster.ConsumerOffsets)
	}
}
