package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// replication runs the commands that change leaders and ISRs.
func (s *script) replication(td *datadriven.TestData) (records []record, ok bool) {
	var id int
	td.MaybeScanArgs(s.t, "id", &id)
	switch td.Cmd {
	case "form": // registers and unfences the brokers 1 to 3 or n=, with the directories a and on
		n := 3
		td.MaybeScanArgs(s.t, "n", &n)
		s.d.clustered = true
		s.im = formCluster(s.t, &s.d, int32(n))
		s.d.im = s.im
		return nil, true
	case "outdated": // the node id= runs an earlier release; without it, none does
		s.d.outdated = without([]int32{int32(id)}, 0)
		return nil, true
	case "cordon": // the broker id= reports that exactly dirs= are cordoned
		var dirs string
		td.MaybeScanArgs(s.t, "dirs", &dirs)
		return s.d.setCordons(s.im.Broker(int32(id)), parseDirs(dirs)), true
	case "fence": // id=, or ids= together
		return s.d.fence(s.numbers(td, "ids", int32(id))...), true
	case "starting": // the processes ids= answer, whether or not they have registered
		running := s.numbers(td, "ids")
		s.d.runningBroker = func(id int32) bool { return slices.Contains(running, id) }
		return nil, true
	case "logs":
		return s.reportLogs(td, int32(id)), true
	case "unfence":
		return s.d.unfence(int32(id)), true
	case "shutdown":
		return s.d.beginShutdown(int32(id)), true
	case "balance":
		return s.d.balanceLeaders(), true
	case "unclean":
		return s.d.electUnclean(), true
	case "isr":
		return s.alterPartition(td, int32(id)), true
	}
	return nil, false
}

// alterPartition runs "isr id= [epoch=] [v=]". Each line is "topic index leaderEpoch/partitionEpoch
// members [recovery state]". A member is an id, or id@brokerEpoch.
func (s *script) alterPartition(td *datadriven.TestData, id int32) []record {
	req := kmsg.NewPtrAlterPartitionRequest()
	version := 3
	td.MaybeScanArgs(s.t, "v", &version)
	req.Version = int16(version)
	req.BrokerID = id
	if b := s.im.Broker(id); b != nil {
		req.BrokerEpoch = b.Epoch
	}
	td.MaybeScanArgs(s.t, "epoch", &req.BrokerEpoch)
	for line := range strings.Lines(td.Input) {
		words := append(strings.Fields(line), "0")
		epochs := ints(s.t, strings.ReplaceAll(words[2], "/", ","))
		p := kmsg.AlterPartitionRequestTopicPartition{
			Partition:   int32(atoi(s.t, words[1])),
			LeaderEpoch: epochs[0], PartitionEpoch: epochs[1],
			LeaderRecoveryState: int8(atoi(s.t, words[4])),
		}
		for member := range strings.SplitSeq(words[3], ",") {
			m := append(ints(s.t, strings.ReplaceAll(member, "@", ",")), -1)
			if version < 3 {
				p.NewISR = append(p.NewISR, m[0])
				continue
			}
			e := kmsg.NewAlterPartitionRequestTopicPartitionNewEpochISR()
			e.BrokerID = m[0]
			e.BrokerEpoch = int64(m[1])
			p.NewEpochISR = append(p.NewEpochISR, e)
		}
		rt := kmsg.NewAlterPartitionRequestTopic()
		if t := s.im.Topic(words[0]); t != nil {
			rt.TopicID = t.ID
		}
		rt.Partitions = append(rt.Partitions, p)
		req.Topics = append(req.Topics, rt)
	}
	resp, records := s.d.alterPartition(req)
	if resp.ErrorCode != 0 {
		s.printResult("request", resp.ErrorCode, nil)
	}
	for _, t := range resp.Topics {
		p := t.Partitions[0]
		state := ""
		if p.ErrorCode == 0 {
			state = fmt.Sprintf(" leader %d epoch %d/%d isr %v recovery %d",
				p.LeaderID, p.LeaderEpoch, p.PartitionEpoch, p.ISR, p.LeaderRecoveryState)
		}
		s.printResult("%s-%d%s", p.ErrorCode, nil, shortID(t.TopidID), p.Partition, state)
	}
	return records
}

// reportLogs runs "logs id= [end=epoch,offset] [lineage=committed,previous,end] [release=]
// [unsynced]", a heartbeat in which each of the broker's logs has that end.
func (s *script) reportLogs(td *datadriven.TestData, id int32) []record {
	var release string
	td.MaybeScanArgs(s.t, "release", &release)
	n := append(s.numbers(td, "end", -1, 0), s.numbers(td, "lineage", -1, -1, -1)...)
	req := &kmsg.BrokerHeartbeatRequest{BrokerID: id}
	DeclareFeatures(req)
	ReportLogEnds(req, s.im, func([16]byte, int32) LogEnd {
		return LogEnd{n[0], int64(n[1]), Lineage{n[2], n[3], int64(n[4])}, td.HasArg("unsynced")}
	})
	if s.d.sessions == nil {
		s.d.sessions = &sessions{byBroker: map[int32]*session{}}
	}
	session := s.d.sessions.of(s.im.Broker(id))
	session.declaration = declarationOf(req)
	session.logs = logReportsOf(req)
	session.logs.all = release == ""
	if release == "v0.4.0" {
		session.logs.ends = nil
	}
	return s.d.electLongestLogs(session)
}

// numbers returns the list of an argument, or the default if that is missing.
func (s *script) numbers(td *datadriven.TestData, key string, byDefault ...int32) []int32 {
	if arg, ok := td.Arg(key); ok {
		return ints(s.t, strings.Join(arg.Vals, ","))
	}
	return byDefault
}
