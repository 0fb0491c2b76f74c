package health

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// threeNodes returns a healthy cluster without topics, whose controller is node 1.
func threeNodes() *responses {
	s := &responses{
		clusterID: "c", quorum: survey.Quorum{Leader: 1}, topics: 1, probes: map[int32]*probe{},
		partitions: map[survey.TopicPartition]partitionState{}, minISR: map[string]int{"t": 2},
	}
	for _, id := range []int32{1, 2, 3} {
		s.brokers = append(s.brokers,
			kmsg.DescribeClusterResponseBroker{NodeID: id, Host: "h", Port: 9091 + id})
		s.quorum.Members = append(s.quorum.Members,
			survey.QuorumMember{ID: id, Voter: true, Lag: int64(id) - 1})
		s.probes[id] = &probe{ends: map[survey.TopicPartition]int64{}}
	}
	return s
}

func (s *responses) add(p partitionState) survey.TopicPartition {
	at := key("t", int32(len(s.partitions)))
	s.partitions[at] = p
	return at
}

func (s *responses) fence(id int32) {
	s.brokers[id-1].IsFenced = true
	delete(s.probes, id)
}

func printed(s *responses) string {
	var b strings.Builder
	s.diagnose().Print(&b)
	return b.String()
}

func ids(list ...int32) []int32 { return list }

func TestStatusExplainsEachKindOfTrouble(t *testing.T) {
	s := threeNodes()
	s.fence(3)
	s.probes[2].failedDirs = []string{"/disk2"}
	s.add(partitionState{LeaderID: 1, Replicas: ids(1, 2), ISR: ids(1, 2)})
	for i := range 6 {
		replicas := [][]int32{{1, 2, 3}, {3, 2, 1}}[i%2]
		s.add(partitionState{LeaderID: 2, Replicas: replicas, ISR: ids(1, 2)})
	}
	for _, end := range []int64{10, 95} {
		p := s.add(partitionState{LeaderID: 1, Replicas: ids(1, 2, 3), ISR: ids(1)})
		s.probes[1].ends[p] = 100
		s.probes[2].ends[p] = end
	}
	s.add(partitionState{LeaderID: 1, Replicas: ids(2, 1), ISR: ids(1), OfflineReplicas: ids(2)})
	s.add(partitionState{LeaderID: -1, Replicas: ids(3, 1), EligibleLeaderReplicas: ids(3)})
	const want = `Cluster c is not healthy: 3 nodes, 1 topic, 11 partitions.

NODE  ADDRESS  RACK  STATE   METADATA    LEADERS  PREFERRED  REPLICAS  ROLES              QUORUM
1     h:9092   -     up      controller  4        6          11        broker,controller  voter
2     h:9093   -     up      1 behind    6        1          10        broker,controller  voter
3     h:9094   -     fenced  2 behind    0        4          9         broker,controller  voter

Node 2 has a failed log directory: /disk2.
Node 3 is fenced: it is stopped, starting, or cut off from the controller.

Offline, no reads or writes: 1 partition
    t-10
    node 1 is up, but may lack acknowledged records
    node 3 is fenced
    eligible to lead: 3
    it waits for node 3
    to go on with the longest running log, and give up what that lacks, run "oncelog cluster elect"

Under min ISR, no writes with acks=all: 2 partitions
    t-7, t-8
    node 2 is catching up, 95 offsets behind
    node 3 is fenced

Under min ISR, no writes with acks=all: 1 partition
    t-9
    node 2 has a storage error; see its log

Under-replicated: 6 partitions
    t-1, t-2, t-3, t-4 and 2 more
    node 3 is fenced

Warning: 1 topic would not survive the loss of a node, because writes with acks=all need every ` +
		`replica: t
    Run "oncelog replicas TOPIC 3" if it has two replicas, and "oncelog topic set TOPIC ` +
		`min.insync.replicas=2".
`
	if got := printed(s); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
}

func TestOnlyAWholeClusterIsHealthy(t *testing.T) {
	for want, harm := range map[string]func(*responses){
		"c is healthy":     func(*responses) {},
		"Node 2 is fenced": func(s *responses) { s.fence(2) },
		"oncelog node remove 3": func(s *responses) {
			s.fence(3)
			s.quorum.Members[2].Voter = false
		},
		"There is no controller": func(s *responses) { s.quorumErr = errIncomplete },
		"Node 4 is not registered": func(s *responses) {
			s.add(partitionState{LeaderID: 1, Replicas: ids(1, 4), ISR: ids(1)})
		},
		"Node 3 is a voter, and the controller does not hear": func(s *responses) {
			s.brokers = s.brokers[:2]
			s.quorum.Members[2].Silent = true
		},
		"from here: refused": func(s *responses) { s.probes[2].err = errors.New("refused") },
		"answer at h:9093": func(s *responses) {
			s.probes[2].err = context.DeadlineExceeded
		},
	} {
		s := threeNodes()
		harm(s)
		status := s.diagnose()
		if got := printed(s); !strings.Contains(got, want) ||
			status.Healthy != (want == "c is healthy") {
			t.Errorf("want %q, got:\n%s", want, got)
		}
		if data, err := json.Marshal(status); err != nil || strings.Contains(string(data), "null") {
			t.Errorf("%s, %v", data, err)
		}
	}
}

func TestRolesNeedNotCoincide(t *testing.T) {
	s := threeNodes()
	at := []kmsg.DescribeQuorumResponseNodeListener{{Host: "c", Port: 1}}
	s.quorum = survey.Quorum{Leader: 7, Members: []survey.QuorumMember{
		{ID: 1}, {ID: 2, Listeners: at}, {ID: 3, Voter: true}, {ID: 4, Silent: true},
		{ID: 7, Voter: true, Listeners: at}, {ID: 8, Listeners: at},
	}}
	got := strings.Join(strings.Fields(printed(s)), " ")
	for _, want := range []string{
		"is healthy: 5 nodes", "broker observer 2 ", "broker,controller observer 3 ",
		"broker,controller voter 7 c:1 - up controller 0 0 0 controller voter 8 c:1 - up 0 behind",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in: %s", want, got)
		}
	}
}

func TestTooFewOrEvenVotersAreAWarning(t *testing.T) {
	at := []kmsg.DescribeQuorumResponseNodeListener{{Host: "c", Port: 1}}
	for want, change := range map[string]func(q *survey.Quorum){
		`run "oncelog cluster add-voter 3"`: func(q *survey.Quorum) {
			q.Members[1].Voter = false
			q.Members[2].Voter = false
			q.Members[2].Listeners = at
		},
		"it has only 2\n    Have three voters: start a node": func(q *survey.Quorum) {
			q.Members[2].Voter = false
		},
		"4 voters tolerate no more failures than 3": func(q *survey.Quorum) {
			q.Members = append(q.Members, survey.QuorumMember{ID: 4, Voter: true})
		},
	} {
		s := threeNodes()
		change(&s.quorum)
		if got := printed(s); !strings.Contains(got, want) || !s.diagnose().Healthy {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestAnAddedReplicaIsNotMissing(t *testing.T) {
	s := threeNodes()
	p := s.add(partitionState{LeaderID: 1, Replicas: ids(1, 2, 3), ISR: ids(1)})
	m := survey.NewReassignment(p, ids(1), ids(1, 2, 3))
	s.moving = map[survey.TopicPartition]survey.Reassignment{p: m}
	s.moves = survey.Moves{Bytes: 9, SecondsLeft: -1, Partitions: []survey.MoveProgress{
		{Reassignment: m, Waits: "paused", Reason: "paused"},
	}}
	for _, want := range []string{
		"is healthy", "with only one replica: t",
		"Moving: 1 partition, 9 B to copy at 0 B/s\n    Paused: t-0.\n    To raise it",
	} {
		if got := printed(s); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestStatusEscapesWhatOperatorsNamed(t *testing.T) {
	s := threeNodes()
	s.brokers[0].Rack = new("Zürich\t%d\x1b[2J\n")
	s.probes[1].failedDirs = []string{"/a\u202eb"}
	got := printed(s)
	if !strings.Contains(got, `Zürich\t%d\x1b[2J\n  up`) || !strings.Contains(got, `/a\u202eb`) {
		t.Error(got)
	}
}

func TestReplaceNeedsAStoppedNodeWithoutTheOnlyCopy(t *testing.T) {
	s := threeNodes()
	check := func(id int32, force bool, want string) {
		t.Helper()
		err := s.diagnose().CheckReplace(id, ReplaceOptions{Force: force})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("node %d: got %v, want %q", id, err, want)
		}
	}
	check(4, true, "no node 4; its nodes are 1,2,3")
	check(3, true, "node 3 is running")
	s.probes[3].err = errIncomplete
	check(3, true, "not fenced yet")
	s.fence(3)
	s.add(partitionState{LeaderID: -1, Replicas: ids(2, 3), EligibleLeaderReplicas: ids(2, 3)})
	check(3, false, "")
	s.add(partitionState{LeaderID: -1, Replicas: ids(1, 3), EligibleLeaderReplicas: ids(3)})
	s.add(partitionState{LeaderID: -1, Replicas: ids(1, 3), LastKnownELR: ids(3)})
	s.add(partitionState{LeaderID: -1, Replicas: ids(3)})
	check(3, false, "only complete copy of t-1, t-2, t-3:")
	check(3, true, "")
	s.quorumErr = errIncomplete
	check(3, true, "no controller")
}

func TestStatusNamesASuspectAndTheEvidence(t *testing.T) {
	s := threeNodes()
	s.suspects = map[int32]string{2: "writes in /data hang for more than 1.8s"}
	s.add(partitionState{LeaderID: 1, Replicas: ids(1, 2, 3), ISR: ids(1, 3)})
	for _, want := range []string{
		"is not healthy", "\nNode 2 is suspect: writes in /data hang for more than 1.8s.\n",
		"    node 2 is suspect\n",
	} {
		if got := printed(s); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

func TestWarningsNameTopicsThatNeedEveryNode(t *testing.T) {
	s := threeNodes()
	for topic, replicas := range map[string][]int32{
		"a": {1}, "b": {2}, "tight": {1, 2}, "safe": {1, 2, 3},
	} {
		s.minISR[topic] = 2
		s.partitions[key(topic, 0)] = partitionState{
			LeaderID: replicas[0], Replicas: replicas, ISR: replicas,
		}
	}
	text := printed(s)
	for _, want := range []string{
		"is healthy",
		"2 topics would not survive the loss of a node, with only one replica: a, b\n",
		"need every replica: tight\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in:\n%s", want, text)
		}
	}
	if got := s.warnings(1); len(got) > 0 {
		t.Errorf("a single node has %+v", got)
	}
}

func TestStatusNamesAnAwaitedReplicaThatCannotBeRead(t *testing.T) {
	s := threeNodes()
	s.add(partitionState{LeaderID: -1, Replicas: ids(1, 3), LastKnownELR: ids(3)})
	s.probes[3].ends = map[survey.TopicPartition]int64{key("t", 0): storageFailed}
	for _, want := range []string{"it waits for node 3", "oncelog cluster elect"} {
		if got := printed(s); !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}
