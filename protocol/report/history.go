package report

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HistoryInterval is the time between the samples of a node's history.
const HistoryInterval = 15 * time.Second

const (
	// KindTrafficHistory is a node's [Traffic] of the last hour, as a list with the oldest first.
	// It takes no name.
	KindTrafficHistory Kind = "traffic-history"
	// KindLag is a list of [LagSeries] for the groups that a node coordinates. With the name of a
	// group, it has only that group, and includes the samples.
	KindLag Kind = "lag"
)

// A Source answers the queries of one kind. It leaves out what the client may not describe.
type Source func(name string, mayDescribe func(kmsg.ACLResourceType, string) bool) any

// A Trend is the direction of a group's lag.
type Trend string

// The trends. It is "" during the first three minutes.
const (
	Steady        Trend = "steady"
	CatchingUp    Trend = "catching-up"
	FallingBehind Trend = "falling-behind"
	Stalled       Trend = "stalled" // the same old records keep waiting
)

// A Position is a group's offset in a partition.
type Position struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// A LagSeries is the history of a group's lag in one topic. It counts offsets, not records.
type LagSeries struct {
	Group []byte `json:"group"` // JSON's strings cannot hold invalid UTF-8
	Topic string `json:"topic"`
	Trend Trend  `json:"trend,omitempty"`
	// PerMinute is the change of the lag up to the last stable offsets, unless the trend is steady.
	PerMinute int64 `json:"perMinute,omitempty"`
	// Stuck has the partitions in which old offsets wait, if the trend is Stalled.
	Stuck []Position `json:"stuck,omitempty"`
	// Samples has the lag up to the high watermarks, the oldest first. A missing one is -1.
	Samples []int64 `json:"samples,omitempty"`
}
