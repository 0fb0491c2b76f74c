package upkeep

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/shared"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security/access"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// answerTime limits the wait for a node that may be down.
const answerTime = 3 * time.Second

// A question asks a node for its settings, once its image has reached an index.
type question struct {
	Key   string `json:"key,omitempty"`
	Index int64  `json:"index"`
}

// Describe serves report.KindSettings.
func (s *Service) Describe(
	ctx context.Context, r *network.Request, key string,
) (report.Settings, error) {
	n := s.o.Node
	if !n.Guard.Authorized(r, kmsg.ACLOperationDescribeConfigs, access.Cluster) {
		return report.Settings{}, handler.WithMessage(kerr.ClusterAuthorizationFailed,
			"The user needs DESCRIBE_CONFIGS on the cluster.")
	}
	confirming, cancel := context.WithTimeout(ctx, answerTime/3)
	defer cancel()
	_ = n.Barrier(confirming) // Without a controller, the nodes tell what they have.
	ctx, cancel = context.WithTimeout(ctx, answerTime)
	defer cancel()
	im := n.Image()
	result := report.Settings{Shared: map[string]string{}}
	maps.Copy(result.Shared, im.SharedSettings())
	for _, reply := range control.ToBrokers[report.NodeSettings](ctx, s.o.Control, s.nodeIDs(),
		describeNode, question{key, im.Index}) {
		if reply.Err != nil {
			reply.Result = report.NodeSettings{
				Node: reply.Broker, Error: textOf(reply.Err), Earlier: isEarlier(reply.Err),
				Broker: im.Broker(reply.Broker) != nil,
			}
		}
		result.Nodes = append(result.Nodes, reply.Result)
	}
	return result, nil
}

func (s *Service) describe(ctx context.Context, q question) (report.NodeSettings, error) {
	n := s.o.Node
	s.awaitIndex(ctx, q.Index)
	im := n.Image()
	result := report.NodeSettings{
		Node: n.NodeID, Broker: !s.o.Static.ControllerOnly(), Ready: s.o.Ready(),
		Started: s.started, Version: cmp.Or(s.o.Version, "devel"),
	}
	next := s.o.Static
	if p := s.o.Process; p != nil {
		result.Installed = p.Installed(ctx)
		if loaded, err := p.Load(known(im.SharedSettings())); err != nil {
			result.Problem = err.Error()
		} else {
			next = loaded
		}
	}
	now := im.BrokerConfig(s.o.Static, n.NodeID)
	result.Settings = compare(now, im.BrokerConfig(next, n.NodeID), q.Key)
	return result, nil
}

// awaitIndex waits briefly for the node's image to reach an index.
func (s *Service) awaitIndex(ctx context.Context, index int64) {
	ctx, cancel := context.WithTimeout(ctx, answerTime/3)
	defer cancel()
	for ctx.Err() == nil {
		changed := s.o.Node.Metadata.Load().Changed()
		if s.o.Node.Image().Index >= index {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// valuesOf returns the values of a node, apart from secrets and the settings of single listeners.
// Of Kafka's internal settings, it has only those with the given keys.
func valuesOf(cfg *config.Broker, keys []string) map[string]string {
	defs := slices.Concat(config.BrokerDefs(), config.OwnDefs())
	for _, key := range keys {
		if d, known := config.BrokerDef(key); known && d.Internal && d.Name == key {
			defs = append(defs, d)
		}
	}
	values := map[string]string{}
	for _, d := range defs {
		if !d.Sensitive {
			values[d.Name] = cfg.String(d.Name)
		}
	}
	return values
}

// keysOf returns the keys that either configuration sets.
func keysOf(a, b *config.Broker) (keys []string) {
	for _, e := range slices.Concat(a.Explain(), b.Explain()) {
		keys = append(keys, e.Key)
	}
	return keys
}

// compare lists the settings that are set in either configuration, and the one with a key.
func compare(now, next *config.Broker, key string) (list []report.Setting) {
	origins := map[string]string{}
	for _, e := range now.Explain() {
		origins[e.Key] = e.Origin
	}
	keys := append(keysOf(now, next), key)
	later := valuesOf(next, keys)
	values := valuesOf(now, keys)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		s := report.Setting{Key: name, Value: values[name]}
		s.Origin = cmp.Or(origins[name], "default")
		def, _ := config.BrokerDef(name)
		s.Default = def.Default
		s.Local = shared.IsOfOneNode(name) || name == shared.KeyFile ||
			strings.HasPrefix(name, "saved.")
		switch now.Source(name) {
		case config.DynamicDefaultBroker:
			s.Origin = shared.Origin
		case config.DynamicBroker:
			s.Origin = "a dynamic setting of this node"
		}
		if later[name] != s.Value {
			s.Next = new(conceal(later[name]))
		}
		if name == key || s.Next != nil || now.IsSet(name) {
			s.Value = conceal(s.Value)
			list = append(list, s)
		}
	}
	return list
}

func conceal(value string) string { return report.NodeSetting{Value: value}.Concealed().Value }
