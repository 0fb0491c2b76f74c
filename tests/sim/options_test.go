package sim

import (
	"flag"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
)

var (
	onlyFlag = flag.String("only", "", "enable exactly these features and faults")
	withFlag = flag.String("with", "", "enable these features and faults in every seed")
)

// An option is a feature or a fault. Each seed enables its own subset, which reaches states that an
// even mix rarely does.
type option struct {
	name   string
	oneIn  int   // of the seeds enable it
	inject fault // nil for a feature
}

func options() []option {
	all := []option{
		{"groups", 2, nil},         // a consumer, a streams and a share group
		{"flush", 3, nil},          // flush.messages=1
		{"compaction", 2, nil},     // of keyedTopic and the internal topics
		{"tombstones", 2, nil},     // compaction removes tombstones and markers after a second
		{"retention", 4, nil},      // of trimmedTopic
		{"delete-records", 3, nil}, // of trimmedTopic
		{"budget", 12, nil},        // log.disk.budget deletes from trimmedTopic
		{"recreation", 3, nil},     // of cycledTopic, with group offsets and open transactions
		{"undelete", 4, nil},       // see undelete_test.go
		{"apply", 6, nil},          // files with --prune; see declare_test.go
		{"configs", 3, nil},        // of topics and brokers change
		{"moves", 4, nil},          // between two log directories
		{"elections", 4, nil},      // of the preferred leaders
		{"stale-reads", 3, nil},    // any node is asked for the latest offsets
		{"inspection", 4, nil},     // metrics, admin queries and invalid records
		{"old-protocol", 3, nil},   // transactions of version 1, one for each epoch
		{"shared-epoch", 4, nil},   // consecutive transactions of version 1 in one epoch
		{"snapshots", 4, nil},      // raft compacts its log every second
		{"skew", 6, nil},           // the nodes' clocks differ
		{"days", 4, nil},           // days pass during a long fault
		{"lasting", 3, nil},        // progress is checked while one of lastingFaults lasts
		{"single-copies", 8, nil},  // reassignments also leave one replica
		{"observers", 2, nil},      // only firstVoters of the first nodes vote
		{"dynamic", 4, nil},        // the first nodes know each other as bootstrap servers
		{"long-polls", 10, nil},    // followers fetch without streams, as earlier releases do
		{"auto-join", 4, nil},      // of some controllers
		{"balancer", 2, nil},       // "nodes" happens in a managed cluster
		{"database", 8, nil},       // an outbox and package twophase
		{"bucket", 6, nil},         // backups and tiered topics
		{"drop-tier", 3, nil},      // of trimmedTopic, with "bucket"
		{"revive", 2, nil},         // with "bucket", a topic is restored into the cluster
		{"lost-objects", 3, nil},   // with "bucket"; see rot_test.go
		{"lost-majority", 30, nil}, // a recovery takes the place of the run
		{"rollback", 30, nil},      // so do the old disks of an only voter, or of all nodes
		{"topology", 25, nil},      // and a topology on a node that goes back
		{"mirror", 12, nil},        // and the move from a second cluster, or its death
		{"new-copies", 4, nil},     // with "mirror"; see newcopies_test.go
		{"limits", 5, nil},         // with "mirror"; see limits_test.go
		{"renames", 10, nil},       // with "mirror"; see renameTopic
		{"lost-tail", 10, nil},     // with "mirror"; see losttail_test.go
		{"lost-dir", 12, nil},      // with "mirror"; see lostdir_test.go

		{"isolate", 2, (*nemesis).isolate}, {"partition", 2, (*nemesis).partition},
		{"delay", 3, (*nemesis).delay}, {"lose", 3, (*nemesis).lose},
		{"duplicate", 3, (*nemesis).duplicate}, {"reset", 3, (*nemesis).reset},
		{"kill", 2, (*nemesis).kill}, {"cut-power", 2, (*nemesis).cutPower},
		{"restart", 3, (*nemesis).restart}, {"crash-all", 3, (*nemesis).crashAll},
		{"replace", 6, nil},  // once, by an empty node
		{"emptied", 8, nil},  // likewise, but that node first starts alone
		{"put-back", 4, nil}, // once, the disks of one node
		{"clone", 8, nil},    // once
		{"absence", 3, (*nemesis).absence}, {"logs-full", 4, (*nemesis).fillLogDirs},
		{"files-fail", 5, (*nemesis).failFiles}, {"short-log", 5, (*nemesis).shortenLogs},
		{"removed-replica", 8, (*nemesis).removeReplicas},
		{"copy-again", 4, (*nemesis).copyAgain},
		{"derived-files", 5, (*nemesis).damageDerivedFiles},
		{"bucket-fails", 1, (*nemesis).failBucket}, {"slow-cut", 2, (*nemesis).slowCut},
	}
	for _, f := range lastingFaults {
		all = append(all, option{f.name, f.oneIn, f.inject})
	}
	for _, a := range faultScripts() {
		all = append(all, option{a.name, a.oneIn, nil})
	}
	for _, c := range changes() {
		all = append(all, option{c.name, c.oneIn, nil})
	}
	return all
}

func namedOptions() []string {
	return strings.FieldsFunc(*onlyFlag+","+*withFlag, func(r rune) bool { return r == ',' })
}

// chooseOptions draws each option from its own sequence, so a new one changes no other's draw.
func (s *sim) chooseOptions() {
	named := namedOptions()
	s.on = map[string]bool{}
	for _, o := range options() {
		s.on[o.name] = slices.Contains(named, o.name) ||
			*onlyFlag == "" && oneIn(s.namedStream(o.name), o.oneIn)
	}
	for _, name := range named {
		if !s.on[name] {
			s.t.Fatalf("there is no feature or fault %q", name)
		}
	}
	if s.on["topology"] && patched && *nodesFlag == 0 &&
		(len(named) == 0 || slices.Contains(named, "topology")) {
		s.size = 1
		s.on = map[string]bool{"topology": true, "bucket": oneIn(s.namedStream("restores"), 2)}
		return
	}
	s.on["topology"] = false
	if slices.Contains(named, "bucket") {
		s.on["lost-majority"] = false
		s.on["mirror"] = false
	}
	wanted := len(named) == 0 || slices.Contains(named, "rollback")
	if s.on["rollback"] && *nodesFlag == 0 && wanted {
		s.size = 1
		s.on = map[string]bool{"rollback": true, "flush": true, "snapshots": s.on["snapshots"]}
		return
	}
	s.on["rollback"] = false
	if s.on["lost-majority"] && *nodesFlag == 0 && !slices.Contains(named, "mirror") {
		s.size = 3
		s.on = map[string]bool{
			"lost-majority": true, "balancer": true, "flush": true,
			"dynamic": s.on["dynamic"], "snapshots": s.on["snapshots"],
			"credentials": s.on["credentials"],
		}
		return
	}
	s.on["lost-majority"] = false
	s.on["mirror"] = s.on["mirror"] && !slices.Contains(named, "balancer") &&
		!slices.Contains(named, "credentials")
	s.on["new-copies"] = s.on["new-copies"] && s.on["mirror"]
	s.on["limits"] = s.on["limits"] && s.on["mirror"] && !s.on["new-copies"]
	s.on["renames"] = s.on["renames"] && s.on["mirror"]
	s.on["lost-tail"] = s.on["lost-tail"] && s.on["mirror"]
	s.on["lost-dir"] = s.on["lost-dir"] && s.on["mirror"] && *nodesFlag <= 1 &&
		!s.on["new-copies"] && !s.on["limits"] && !s.on["renames"] && !s.on["lost-tail"]
	if s.on["mirror"] {
		s.limitToMirror()
	}
	s.combineCredentials(named)
	s.combineBucket()
	s.on["nodes"] = s.on["nodes"] || slices.Contains(named, "balancer")
	s.on["balancer"] = s.on["balancer"] && s.on["nodes"]
	s.on["budget"] = s.on["budget"] && !s.on["balancer"] // a node at its budget takes no replicas
	// database/sql holds a mutex during statements. With the budget's large records too, a run
	// would collect garbage, and then not replay alike.
	s.on["database"] = s.on["database"] && patched && !s.on["budget"]
	if s.on["nodes"] && !s.on["credentials"] && *nodesFlag == 0 &&
		oneIn(s.namedStream("grows"), 3) {
		s.size = 1
	}
	// The checks of the groups rely on the lengths of sessions and locks, and the budget slows
	// producers.
	s.on["groups"] = s.on["groups"] && !s.on["skew"] && !s.on["days"]
	s.on["lasting"] = s.on["lasting"] && !s.on["budget"] && s.size > 1
	s.on["snapshots"] = s.on["snapshots"] && (s.size > 1 || s.on["nodes"])
	// A slow disk delays only the acknowledgements that wait for it.
	slow := s.on["lasting"] && s.lastingFault(lastingFaults).name == "disk-slow"
	s.on["flush"] = s.on["flush"] || s.size == 1 || slow
	for _, a := range faultScripts() { // they wait for followers to lag, which "lasting" prolongs
		s.on[a.name] = s.on[a.name] && !s.on["lasting"] && s.size > 1
	}
	s.combineChanges()
	s.on["delete-records"] = s.on["delete-records"] || s.on["trimmed-tail"]
	s.on["moves"] = s.on["moves"] || s.on["moved-proposal"]
	s.on["compaction"] = s.on["compaction"] || s.on["copied-leader"] || s.on["unsynced-roll"] ||
		s.on["compacted-tail"]
}

// combineBucket disables the options that need a bucket, or exclude each other in it.
func (s *sim) combineBucket() {
	s.on["bucket-fails"] = s.on["bucket-fails"] && s.on["bucket"]
	s.on["drop-tier"] = s.on["drop-tier"] && s.on["bucket"]
	s.on["revive"] = s.on["revive"] && s.on["bucket"]
	s.on["lost-objects"] = s.on["lost-objects"] && s.on["bucket"]
	s.on["revive"] = s.on["revive"] && !s.on["lost-objects"]
	s.on["slow-cut"] = s.on["slow-cut"] && s.on["bucket"]
}

func (s *sim) enabled() (names []string) {
	for _, o := range options() {
		if s.on[o.name] {
			names = append(names, o.name)
		}
	}
	return names
}

func (s *sim) namedStream(name string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(name))
	return s.stream(h.Sum64())
}
