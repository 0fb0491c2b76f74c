package explain

import (
	"slices"
	"strings"
	"time"

	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// A source is a part of the facts that may be missing.
type source int

const (
	fromClients     source = iota // the nodes' reports of their clients
	fromCoordinator               // the report of the subject's coordinator
	fromTopics                    // the metadata and offsets of all its topics
	fromSettings                  // the settings of its topics
	fromTransactions
	fromQuotas
	fromQueues
	fromDisks
	fromBucket
)

// facts is the input of all checks. It is immutable once gathered.
type facts struct {
	Options
	subject Subject
	name    string
	exists  bool
	missing map[source]string // why a source is missing
	now     time.Time         // on the nodes' clock, like the times in client reports

	nodes       []survey.Node
	unreachable []survey.Silence // nodes that are up, but not at their advertised address
	others      []string         // other names of the subject's kind, if it does not exist
	suggestion  string           // the most similar of others, or ""
	topicNames  []string         // all topics; set only if one is missing or empty

	group   survey.Group
	history report.Group
	txn     survey.Transaction
	timeout report.Timeout

	topics     []topicFacts     // sorted
	partitions []partitionFacts // sorted; of a group with members, only those that they read
	txns       survey.Transactions
	lockLimit  int64 // of a share group

	clients []*report.Client // all but nodes and this program
	own     []*report.Client // the clients that act for the subject
	quotas  []survey.Quota
	disks   map[int32]report.DiskUsage
	moves   survey.Moves // of its topics
	bucket  report.BucketStatus
}

type topicFacts struct {
	name             string
	id               [16]byte
	missing          bool
	detailed         bool  // the fetches of its partitions are known
	minISR, maxBytes int64 // 0 if unknown
}

type partitionFacts struct {
	survey.GroupPartition // Offset is -1 unless the subject is a group

	leader        int32
	replicas, isr []int32
	awaited       []int32 // see survey.Awaited
	adding        int     // how many of the replicas a reassignment adds
	// firstRecent is the offset of the first record whose timestamp is within Patience, or End.
	firstRecent int64
	moved       time.Time // when the committed offset last changed, on the coordinator's clock
	queue       protocol.QueueCounts

	localStart int64             // earlier records are only in the bucket; 0 if unknown
	probed     bool              // the group's next record is in the bucket, and was asked for
	refusal    *survey.TierError // why that record did not come, or nil
}

func (f *facts) has(s source) bool { return f.missing[s] == "" }

// hold is how long a transaction or a rebalance may take.
func (f *facts) hold() time.Duration { return f.Patience / 4 }

// recent is the age up to which a client's problem is reported.
func (f *facts) recent() time.Duration { return max(5*time.Minute, f.Patience) }

// ago returns the age of a time in a client's report.
func (f *facts) ago(t time.Time) time.Duration { return f.now.Sub(t) }

// since returns the age of a time in the group's report.
func (f *facts) since(t time.Time) time.Duration { return f.history.Now.Sub(t) }

func (f *facts) topic(name string) *topicFacts {
	i, ok := slices.BinarySearchFunc(f.topics, name,
		func(t topicFacts, name string) int { return strings.Compare(t.name, name) })
	if !ok {
		return nil
	}
	return &f.topics[i]
}

// settledFor returns for how long the group's members have been the same.
func (f *facts) settledFor() time.Duration {
	var last time.Time
	if n := len(f.history.Events); n > 0 {
		last = f.history.Events[n-1].Time
	}
	return f.since(last)
}

// advancing reports whether an offset of the group has moved within Patience. An offset at the log
// start does not count, because it results from a reset and not from consuming.
func (f *facts) advancing() bool {
	return slices.ContainsFunc(f.partitions, func(p partitionFacts) bool {
		return p.Offset > p.Start && !p.moved.IsZero() && f.since(p.moved) < f.Patience
	})
}

func (f *facts) caughtUp() bool { return f.group.Lag.Records == 0 }

// working reports whether a client is using the group, topic or transactional id.
func (f *facts) working() bool {
	switch f.subject {
	case Group:
		return len(f.group.Members) > 0 || f.readsWithoutJoining()
	case Topic:
		return f.lastProduce(f.name) < f.Patience
	}
	return slices.ContainsFunc(f.own, func(c *report.Client) bool {
		return c.Open > 0 && f.exists && !c.OnlyAsked()
	})
}

// readsWithoutJoining reports whether the group has consumers that assign partitions themselves.
func (f *facts) readsWithoutJoining() bool {
	if !f.has(fromClients) {
		return f.advancing() && f.group.Type == survey.ClassicGroup && f.group.ProtocolType == ""
	}
	return f.group.Type == survey.ClassicGroup && f.group.ProtocolType == "" &&
		slices.ContainsFunc(f.own, func(c *report.Client) bool {
			commits := f.ago(lastUse(c, "OffsetCommit", "TxnOffsetCommit")) < f.Patience
			// A tool that resets offsets commits too. A consumer may fetch from other nodes.
			return commits && (f.advancing() || f.caughtUp() || !lastUse(c, "Fetch").IsZero()) ||
				c.Open > 0 && f.ago(lastUse(c, "Fetch")) < f.Patience
		})
}

// lastProduce returns the age of the last attempt to write to a topic.
func (f *facts) lastProduce(topic string) time.Duration {
	var last time.Time
	for _, c := range f.clients {
		last = later(last, topicUse(c, topic).LastProduce)
	}
	return f.ago(last)
}

// isolation reports whether the group is known to have a reader of a topic at each level.
func (f *facts) isolation(topic string) (committed, uncommitted bool) {
	for _, c := range f.own {
		if use := topicUse(c, topic); !use.LastFetch.IsZero() {
			committed = committed || use.ReadCommitted
			uncommitted = uncommitted || !use.ReadCommitted
		}
	}
	return committed, uncommitted
}

// position returns the group's last fetch from a partition, and its client.
func (f *facts) position(p survey.TopicPartition) (last report.PartitionUse, by *report.Client) {
	for _, c := range f.own {
		i, ok := slices.BinarySearchFunc(c.Partitions, p,
			func(u report.PartitionUse, p survey.TopicPartition) int {
				return survey.TopicPartition{Topic: u.Topic, Partition: u.Partition}.Compare(p)
			})
		if ok && c.Partitions[i].Last.After(last.Last) {
			last = c.Partitions[i]
			by = c
		}
	}
	return last, by
}

// overdue returns how many records wait for the group in p, if one of them has waited longer than
// Patience while the offset did not move. Otherwise it returns 0.
func (f *facts) overdue(p *partitionFacts) int64 {
	waiting := p.Lag.Records
	end := p.End
	if _, uncommitted := f.isolation(p.Topic); !uncommitted {
		waiting = p.Lag.ReadCommitted
		end = p.LastStable
	}
	at, by := f.position(p.TopicPartition)
	if p.Offset < 0 {
		waiting = end - p.Start
		if by != nil && topicUse(by, p.Topic).FetchedBytes == 0 {
			waiting = end - at.Offset
		}
	}
	// Not every offset from firstRecent on is a record, so this may underestimate.
	if p.Error != "" || waiting <= max(0, end-p.firstRecent) || f.since(p.moved) < f.Patience {
		return 0
	}
	return waiting
}

func topicUse(c *report.Client, topic string) report.TopicUse {
	i, ok := slices.BinarySearchFunc(c.Topics, topic,
		func(t report.TopicUse, name string) int { return strings.Compare(t.Name, name) })
	if !ok {
		return report.TopicUse{}
	}
	return c.Topics[i]
}

// lastUse returns when c last sent one of the APIs, or the zero time.
func lastUse(c *report.Client, apis ...string) (last time.Time) {
	for _, use := range c.APIs {
		if slices.Contains(apis, use.Name) {
			last = later(last, use.Last)
		}
	}
	return last
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
