package survey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// ErrEarlierRelease means that no broker has an operation.
var ErrEarlierRelease = errors.New("the cluster runs Apache Kafka or an earlier release of Oncelog")

// DescribeSettings returns the settings of every node, with key even where it has its default. It
// also returns a broker that takes the commands for all nodes, because some may be older.
func DescribeSettings(
	ctx context.Context, c Cluster, key string,
) (s report.Settings, broker int32, err error) {
	isEarlier := func(err error) bool {
		return errors.Is(err, report.ErrUnsupported) || errors.Is(err, kerr.UnsupportedVersion) ||
			errors.Is(err, kerr.InvalidRequest)
	}
	s, err = Report[report.Settings](ctx, c, AnyNode, report.KindSettings, key)
	if err != nil && !isEarlier(err) {
		return s, AnyNode, err
	}
	if err == nil && !slices.ContainsFunc(s.Nodes,
		func(n report.NodeSettings) bool { return n.Earlier }) {
		return s, AnyNode, nil
	}
	nodes, err := Nodes(ctx, c)
	if err != nil {
		return s, AnyNode, err
	}
	for _, n := range slices.DeleteFunc(nodes, func(n Node) bool { return n.Fenced }) {
		s, err = Report[report.Settings](ctx, c, n.ID, report.KindSettings, key)
		if !isEarlier(err) {
			return s, n.ID, err
		}
	}
	return s, AnyNode, ErrEarlierRelease
}

// Send has a broker run a command whose request is its payload. result may be nil.
func Send(ctx context.Context, c Cluster, broker int32, op string, request, result any) error {
	payload, err := json.Marshal(request)
	if err != nil {
		return err
	}
	one := ClusterFunc(func(ctx context.Context, _ int32, r kmsg.Request) (kmsg.Response, error) {
		return c.Request(ctx, broker, r)
	})
	return command(ctx, one, report.Command{Op: op, Payload: payload}, result)
}

// SetDefaults changes the dynamic settings of all brokers. A nil value removes one.
func SetDefaults(ctx context.Context, c Cluster, values map[string]*string, dryRun bool) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeBroker,
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: values[key]}
		if change.Value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		resource.Configs = append(resource.Configs, change)
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1, ValidateOnly: dryRun}
	req.Resources = append(req.Resources, resource)
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil {
		return err
	}
	if len(resp.Resources) != 1 {
		return errors.New("the broker's response is incomplete")
	}
	return CodeError(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

// SettingValues are the values that the nodes have for one setting.
type SettingValues struct {
	Key    string       `json:"key"`
	Values []NodesValue `json:"values"`
}

// A NodesValue is the value that some nodes have. A default is empty, unless the report has it.
type NodesValue struct {
	Value  string  `json:"value"`
	Origin string  `json:"origin"`
	Nodes  []int32 `json:"nodes"`
}

// String names the values and their nodes.
func (d SettingValues) String() string {
	var parts []string
	for _, v := range d.Values {
		parts = append(parts, fmt.Sprintf("%q on %s (%s)", v.Value, NodeList(v.Nodes), v.Origin))
	}
	return d.Key + " is " + strings.Join(parts, ", and ")
}

// NodeList returns "node 1" or "nodes 1,2".
func NodeList(ids []int32) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ",")
	if len(ids) == 1 {
		return "node " + list
	}
	return "nodes " + list
}

// Differences returns the settings that differ between the nodes, apart from those that describe a
// machine. Nodes without a broker are compared only in what they set themselves.
func Differences(s *report.Settings) []SettingValues {
	defaults := map[string]string{}
	for _, n := range s.Nodes {
		for _, setting := range n.Settings {
			if !setting.Local {
				defaults[setting.Key] = setting.Default
			}
		}
	}
	list := []SettingValues{}
	for _, key := range slices.Sorted(maps.Keys(defaults)) {
		if d := ValuesOf(s, key, defaults[key]); len(d.Values) > 1 {
			list = append(list, d)
		}
	}
	return list
}

// ValuesOf groups the nodes by their value of a setting. A broker without it has fallback.
func ValuesOf(s *report.Settings, key, fallback string) SettingValues {
	d := SettingValues{Key: key}
	for _, n := range s.Nodes {
		own := report.Setting{Value: fallback, Origin: "default"}
		i := slices.IndexFunc(n.Settings, func(s report.Setting) bool { return s.Key == key })
		if i >= 0 {
			own = n.Settings[i]
		}
		if n.Error != "" || !n.Broker && own.Origin == "default" {
			continue
		}
		i = slices.IndexFunc(d.Values, func(v NodesValue) bool { return v.Value == own.Value })
		if i < 0 {
			i = len(d.Values)
			d.Values = append(d.Values, NodesValue{Value: own.Value, Origin: own.Origin})
		}
		d.Values[i].Nodes = append(d.Values[i].Nodes, n.Node)
	}
	return d
}

// PendingRestarts returns a sentence for each thing that some nodes would apply in a restart.
func PendingRestarts(s *report.Settings) (lines []string) {
	nodes := map[string][]int32{}
	for _, n := range s.Nodes {
		if n.Installed != "" {
			what := "the installed release " + n.Installed
			nodes[what] = append(nodes[what], n.Node)
		}
		for _, setting := range n.Settings {
			if setting.Next != nil {
				what := setting.Key + "=" + *setting.Next
				nodes[what] = append(nodes[what], n.Node)
			}
		}
	}
	for _, what := range slices.Sorted(maps.Keys(nodes)) {
		lines = append(lines,
			fmt.Sprintf("A restart of %s applies %s.", NodeList(nodes[what]), what))
	}
	return lines
}
