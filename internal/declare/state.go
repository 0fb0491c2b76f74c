package declare

import (
	"net/netip"
	"slices"
	"strings"

	"oncelog/config"
	"oncelog/internal/shared"
	"oncelog/protocol/report"
	"oncelog/security"
)

const tiered = "remote.storage.enable"

// SerialSetting names the last declaration of a pod. It is in the metadata, so it goes back in time
// exactly when the declared state does. It is no part of that state.
const SerialSetting = "pod.declaration.serial"

// MarkSetting is like SerialSetting, and tells the other pods how far the declaration has got.
const MarkSetting = "pod.declaration.reached"

// IsOfPod reports whether only the chart's first pod changes a setting.
func IsOfPod(key string) bool { return key == SerialSetting || key == MarkSetting }

// A State is what a cluster has. It may lack the parts that a file does not need.
type State struct {
	Topics map[string]TopicState
	// Defaults has what topics inherit, for keys of DecidesDeletion.
	Defaults map[string]Defaults
	// HidesTopics means that there may be topics which the caller may not describe.
	HidesTopics bool
	Settings    map[string]string // those that the cluster keeps for all nodes
	// NodeSettings has the values of each broker that are no defaults. It is nil unless all answer.
	NodeSettings []map[string]string
	IsNew        bool // the cluster has neither a topic nor a backup
	// Users has, for each user, the SCRAM mechanisms whose password is the one that the file names.
	Users  map[string][]int8
	ACLs   []security.ACL
	Quotas map[Limit]float64

	Caller security.Subject
	Nodes  []string // the principals as which nodes are logged in
	// Authorizer is nil if the cluster has none, or if the file has neither users nor rights.
	Authorizer *security.Authorizer
	MaxACLs    int
}

// A TopicState is a topic that exists.
type TopicState struct {
	ID                   [16]byte
	Partitions, Replicas int
	Holders              []int32           // the nodes with a replica
	Own, Inherited       map[string]string // settings
}

// SetAccess copies a broker's answer about the caller and the authorizer.
func (s *State) SetAccess(a report.Access) {
	s.Caller.Principal = a.Caller
	s.Caller.Addr, _ = netip.ParseAddr(a.Address) // Without one, only rules for any host match.
	s.MaxACLs = a.MaxACLs
	if a.Authorizer {
		s.Authorizer = &security.Authorizer{SuperUsers: a.SuperUsers, AllowIfNoACL: a.AllowIfNoACL}
	}
}

// Keys that the cluster or a command sets by itself are never pruned.
var (
	// automatic keys are exported, because an operator may have chosen the value.
	automatic = []string{"balancer.enable", "balancer.min.replication.factor"}
	// safeguards are exported too. Without them, the removals of the same run would be final.
	safeguards = []string{"backup.interval.ms", backupRetention, undeleteRetention}
	// ofCommands are not exported either.
	ofCommands = []string{shared.BucketURL, shared.Tiering, shared.RetentionStart}
)

const (
	minInSync         = "min.insync.replicas"
	backupRetention   = "backup.retention.ms"
	undeleteRetention = "deleted.topic.retention.ms"
)

func isThrottle(key string) bool { return strings.Contains(key, ".replication.throttled.") }

// exportsOfTopic reports whether a file should have a setting that a topic has.
func exportsOfTopic(key string) bool {
	_, known := config.TopicDef(key)
	return known && !isThrottle(key)
}

// prunesOfTopic keeps min.insync.replicas, which a cluster may have given to a new topic.
func prunesOfTopic(key string) bool {
	return exportsOfTopic(key) && !slices.Contains(automatic, key) && key != minInSync
}

// exports reports whether a file should have a setting that the cluster has. Kafka's tools can set
// values that a file cannot have. A single node's minimum of 1 would weaken a larger cluster.
func exports(key, value string) bool {
	if key == minInSync && value == "1" {
		return false
	}
	return !isThrottle(key) && !slices.Contains(ofCommands, key) &&
		shared.Check(key, value) == nil && conceal(value) == value
}

// prunes keeps min.insync.replicas, which every cluster has from its first start.
func prunes(key, value string) bool {
	return exports(key, value) && !slices.Contains(automatic, key) && key != minInSync &&
		!slices.Contains(safeguards, key)
}

// conceal hides the login in a URL.
func conceal(value string) string { return report.NodeSetting{Value: value}.Concealed().Value }
