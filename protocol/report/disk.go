package report

import "time"

// KindDisk describes the disks of a node as [DiskUsage]. The name is a value of log.disk.budget to
// preview, or "" for the configured value.
const KindDisk Kind = "disk"

// The stages of a Disk, from the least pressure to the most.
const (
	StageOff        = "off" // there is no budget
	StageOK         = "ok"
	StageReclaiming = "reclaiming" // compaction is brought forward, and old segments are deleted
	StageSlowing    = "slowing"
	StageRefusing   = "refusing"
)

// DiskUsage describes the use of a node's disks and the next actions of its disk budget.
type DiskUsage struct {
	Budget  string    `json:"budget"`  // "" for none
	Preview bool      `json:"preview"` // Budget comes from the query
	Time    time.Time `json:"time"`
	Disks   []Disk    `json:"disks"`
	// BalancerMaxPercent is the node's balancer.max.disk.percent, which DescribeConfigs may omit.
	// It is 0 from v0.5.0.
	BalancerMaxPercent int64 `json:"balancerMaxPercent,omitempty"`
}

// A Disk is a file system that holds log directories.
type Disk struct {
	Dirs []string `json:"dirs"`
	// Cordoned means that none of Dirs gets new replicas. It is false from v0.5.0.
	Cordoned bool `json:"cordoned,omitempty"`
	// Later means that the next new replica goes to another disk. It is false from v0.5.0.
	Later bool `json:"later,omitempty"`
	// Stage is the stage that applies once all due segments that are not held have been deleted.
	Stage       string `json:"stage"`
	TotalBytes  int64  `json:"totalBytes"`
	FreeBytes   int64  `json:"freeBytes"`
	UsedBytes   int64  `json:"usedBytes"`   // by segments
	BudgetBytes int64  `json:"budgetBytes"` // this disk's part of the budget
	LimitBytes  int64  `json:"limitBytes"`  // less than that if other files leave less room
	TargetBytes int64  `json:"targetBytes"` // segments are deleted while UsedBytes is above it
	// DueBytes is the size of the segments that are due, excluding those that retention deletes
	// anyway.
	DueBytes int64  `json:"dueBytes"`
	Advice   string `json:"advice,omitempty"` // why producers are limited, and the fix
	// Flaw is why the budget would limit producers before it deletes anything, and the fix.
	Flaw string `json:"flaw,omitempty"`

	Topics     []DiskTopic   `json:"topics"`     // the largest first
	MoreTopics int           `json:"moreTopics"` // not listed
	Next       []DiskSegment `json:"next"`       // in the order of deletion
	MoreNext   int           `json:"moreNext"`   // not listed
	// Trimmed lists, by topic, the partitions whose replica a budget has trimmed to a later start
	// than the leader's. It is empty from v0.5.0.
	Trimmed map[string][]int32 `json:"trimmed,omitempty"`
}

// Verdict returns the stage, unless that would hide a flaw.
func (d Disk) Verdict() string {
	if d.Flaw != "" && (d.Stage == StageOK || d.Stage == StageReclaiming) {
		return "ineffective"
	}
	return d.Stage
}

// A DiskTopic is a topic's part of a disk.
type DiskTopic struct {
	Name     string `json:"name"`
	Bytes    int64  `json:"bytes"`
	DueBytes int64  `json:"dueBytes"`
	// Kept is why the budget never deletes from the topic, or "" if it may.
	Kept string `json:"kept,omitempty"`
}

// Why a DiskSegment cannot be deleted yet.
const (
	HeldYoung        = "too young"        // by log.disk.budget.min.age.ms
	HeldTransaction  = "open transaction" // the segment ends beyond the last stable offset
	HeldUnreplicated = "not replicated"   // the segment ends beyond the high watermark
	HeldUncopied     = "not copied"       // to the tier
)

// A DiskSegment is a segment that the budget deletes before its retention ends.
type DiskSegment struct {
	Topic       string    `json:"topic"`
	Partition   int32     `json:"partition"`
	FirstOffset int64     `json:"firstOffset"`
	LastOffset  int64     `json:"lastOffset"`
	Bytes       int64     `json:"bytes"`
	Written     time.Time `json:"written"` // when this node last appended to it
	Active      bool      `json:"active"`  // the segment may still grow
	Due         bool      `json:"due"`     // the segment is deleted once nothing holds it
	Held        string    `json:"held,omitempty"`
	// Unread lists the groups that have not committed an offset past the segment. A node leaves it
	// empty.
	Unread []string `json:"unread,omitempty"`
}

// When describes briefly when the segment is deleted.
func (s DiskSegment) When() string {
	switch {
	case !s.Due:
		return "later"
	case s.Held != "":
		return "held: " + s.Held
	}
	return "now"
}
