package adminapi

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/server/internal/handler"
)

// A Process describes this node's process. Unlike [NodeReports], it needs no part of a broker.
type Process struct {
	*handler.Node
	Version string
	Started time.Time
}

// Report returns report.KindNode.
func (h *Process) Report(
	_ context.Context, r *network.Request, name string,
) (report.Node, error) {
	n := report.Node{
		Version: cmp.Or(h.Version, "devel"), Started: h.Started,
		Listeners: listenersOf(h.Node, r, h.Image()),
	}
	n.HostName, _ = os.Hostname()
	if name != report.WithSettings {
		return n, nil
	}
	cluster := security.Resource{Type: kmsg.ACLResourceTypeCluster, Name: security.ClusterName}
	if !h.Guard.Authorized(r, kmsg.ACLOperationDescribeConfigs, cluster) {
		return report.Node{}, handler.WithMessage(kerr.ClusterAuthorizationFailed,
			"The settings of a node need DESCRIBE_CONFIGS on the cluster.")
	}
	n.Settings = nodeSettings(h.Config())
	return n, nil
}

// nodeSettings returns the settings that are set or have an effect, sorted by name.
func nodeSettings(cfg *config.Broker) (settings []report.NodeSetting) {
	names := slices.Concat(namesOf(config.BrokerDefs()), namesOf(config.OwnDefs()), cfg.Extra())
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		e, ok := cfg.Describe(name)
		if !ok || e.Source == config.Default && e.Def.Use != config.Used {
			continue
		}
		def, known := config.BrokerDef(name)
		s := report.NodeSetting{
			Name: name, Value: e.Value, Secret: e.Def.Sensitive,
			Source:  report.SourceOf(int8(e.Source)),
			Ignored: known && def.Use != config.Used, Doc: cmp.Or(e.Def.Doc, def.Doc),
		}
		if e.Source == config.StaticBroker {
			s.Origin = cfg.Origin(name)
		}
		settings = append(settings, s.Concealed())
	}
	return settings
}
