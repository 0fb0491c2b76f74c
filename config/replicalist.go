package config

import (
	"strconv"
	"strings"
)

// A ReplicaList selects replicas of a topic for a replication throttle. It is immutable. A nil list
// selects none.
type ReplicaList struct {
	all      bool
	replicas map[[2]int32]bool // by partition and broker
}

// newReplicaList parses entries that satisfy the rule throttledReplicas. It ignores numbers that no
// partition or broker can have.
func newReplicaList(entries []string) *ReplicaList {
	if len(entries) == 0 {
		return nil
	}
	l := &ReplicaList{all: entries[0] == "*", replicas: map[[2]int32]bool{}}
	for _, e := range entries {
		left, right, _ := strings.Cut(e, ":")
		partition, err1 := strconv.ParseInt(left, 10, 32)
		broker, err2 := strconv.ParseInt(right, 10, 32)
		if err1 == nil && err2 == nil {
			l.replicas[[2]int32{int32(partition), int32(broker)}] = true
		}
	}
	return l
}

// Contains reports whether the list selects the replica of a partition on a broker.
func (l *ReplicaList) Contains(partition, broker int32) bool {
	return l != nil && (l.all || l.replicas[[2]int32{partition, broker}])
}
