package survey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// DescribeProcess returns the version and the listeners of a node, without its settings.
func DescribeProcess(ctx context.Context, c Cluster, node int32) (report.Node, error) {
	n, err := Report[report.Node](ctx, c, node, report.KindNode, "")
	if !isUnknownReport(err) {
		return n, err
	}
	host, err := Report[report.Host](ctx, c, node, report.KindHost, "") // v0.5.0
	if isUnknownReport(err) {
		err = errors.New("it runs an earlier release, which does not report its version")
	}
	return report.Node{Version: host.Version, HostName: host.Name, Listeners: host.Listeners}, err
}

func isUnknownReport(err error) bool { return lacksReports(Silence{Err: err}) }

// NodeSettings returns the settings of a node: first those that are set, and then by name. They
// hold no secret. complete is false for a node of v0.5.0, which reports Oncelog's own settings only
// if they were set while it runs.
func NodeSettings(
	ctx context.Context, c Cluster, node int32,
) (settings []report.NodeSetting, complete bool, err error) {
	n, err := Report[report.Node](ctx, c, node, report.KindNode, report.WithSettings)
	settings = n.Settings
	complete = !isUnknownReport(err)
	if !complete {
		settings, err = brokerConfigs(ctx, c, node)
	}
	rank := map[string]int{report.SourceDefault: 1}
	slices.SortFunc(settings, func(a, b report.NodeSetting) int {
		return cmp.Or(rank[a.Source]-rank[b.Source], cmp.Compare(a.Name, b.Name))
	})
	return settings, complete, err
}

func brokerConfigs(ctx context.Context, c Cluster, node int32) ([]report.NodeSetting, error) {
	req := &kmsg.DescribeConfigsRequest{
		Version: 4, IncludeDocumentation: true,
		Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(node)},
		},
	}
	resp, err := req.RequestWith(ctx, At(c, node))
	if err != nil || len(resp.Resources) != 1 {
		return nil, cmp.Or(err, errIncomplete)
	}
	row := resp.Resources[0]
	var settings []report.NodeSetting
	for _, e := range row.Configs {
		settings = append(settings, report.NodeSetting{
			Name: e.Name, Value: textOf(e.Value), Secret: e.IsSensitive,
			Source: report.SourceOf(int8(e.Source)), Doc: textOf(e.Documentation),
		}.Concealed())
	}
	return settings, CodeError(row.ErrorCode, row.ErrorMessage)
}

// A Directory is a log directory of a node. An unknown size is -1.
type Directory struct {
	Path     string `json:"path"`
	Failed   bool   `json:"failed"`
	Cordoned bool   `json:"cordoned"`
	Replicas int    `json:"replicas"`
	LogBytes int64  `json:"logBytes"` // also of the copies that are being moved here
	// TotalBytes and FreeBytes are those of its volume, which other directories may share.
	TotalBytes int64 `json:"totalBytes"`
	FreeBytes  int64 `json:"freeBytes"`
}

// Directories returns the log directories of a broker.
func Directories(ctx context.Context, c Cluster, node int32) ([]Directory, error) {
	resp, err := (&kmsg.DescribeLogDirsRequest{Version: 5}).RequestWith(ctx, At(c, node))
	if err != nil {
		return nil, err
	}
	var dirs []Directory
	for _, row := range resp.Dirs {
		d := Directory{
			Path: row.Dir, Failed: row.ErrorCode != 0, Cordoned: row.IsCordoned,
			TotalBytes: row.TotalBytes, FreeBytes: row.UsableBytes,
		}
		for _, t := range row.Topics {
			for _, p := range t.Partitions {
				d.LogBytes += p.Size
				if !p.IsFuture {
					d.Replicas++
				}
			}
		}
		if d.Failed {
			d.LogBytes = -1
		}
		dirs = append(dirs, d)
	}
	return dirs, CodeError(resp.ErrorCode, nil)
}
