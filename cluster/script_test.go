package cluster

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// TestScripts runs testdata/scripts against the decider, without raft. Each command prints its
// response and records, which are then applied. The command "image" prints the current image. Run
// with -rewrite to update the expected output, and review the diff.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		s := script{
			t: t, im: emptyImage(),
			d: decider{static: testConfig(t), nodeID: 1, newID: countingIDs()},
		}
		datadriven.RunTest(t, path, s.run)
	})
}

type script struct {
	t   *testing.T
	im  *Image
	d   decider
	out strings.Builder
}

func (s *script) run(t *testing.T, td *datadriven.TestData) string {
	s.out.Reset()
	s.d.im = s.im
	s.d.defaults = nil
	s.d.replicasPerDir = nil
	var records []record
	switch td.Cmd {
	case "node": // replace the static settings, as a restart would
		s.d.static = testConfig(t, strings.Fields(td.Input)...)
	case "entry", "snapshot":
		s.load(td)
	case "clustered":
		s.d.clustered = true
	case "register":
		records = s.register(td)
	case "create":
		records = s.create(td)
	case "delete":
		records = s.delete(td)
	case "partitions":
		records = s.partitions(td)
	case "alter", "incremental":
		records = s.alter(td)
	case "producerids":
		var id int
		var epoch int64
		td.ScanArgs(t, "broker", &id)
		td.ScanArgs(t, "epoch", &epoch)
		first, rs, err := s.d.allocateProducerIDs(int32(id), epoch)
		s.printOutcome("first %d", err, first)
		records = rs
	case "image":
		return describe(s.im)
	default:
		var ok bool
		records, ok = s.admin(td)
		if !ok {
			records, ok = s.replication(td)
		}
		if !ok {
			td.Fatalf(t, "no such command")
		}
	}
	if len(records) > 0 {
		before := describe(s.im)
		_, decoded, err := decodeEntry(encodeEntry(1, records))
		noError(t, err)
		s.im = mustReplay(t, s.im, decoded...)
		for _, r := range records {
			fmt.Fprintf(&s.out, "-> %s\n", s.formatRecord(r))
		}
		if before != describe(s.d.im) {
			t.Error("replay modified the previous image")
		}
		s.checkSnapshot()
	}
	return s.out.String()
}

// checkSnapshot checks that the image survives a snapshot round trip.
func (s *script) checkSnapshot() {
	again, err := decodeSnapshot(encodeSnapshot(s.im))
	if err != nil {
		s.t.Fatal(err)
	}
	if describe(again) != describe(s.im) {
		s.t.Errorf("image\n%s\nits snapshot\n%s", describe(s.im), describe(again))
	}
}

// printOutcome prints a formatted label, followed by "ok" or the code and message of err.
func (s *script) printOutcome(format string, err error, args ...any) {
	code, text := codeAndMessage(err)
	s.printResult(format, code, text, args...)
}

func (s *script) printResult(format string, code int16, text *string, args ...any) {
	fmt.Fprintf(&s.out, format, args...)
	if code == 0 {
		s.out.WriteString(": ok")
	} else {
		fmt.Fprintf(&s.out, ": %s (%d)", kerr.ErrorForCode(code).(*kerr.Error).Message, code)
	}
	if text != nil {
		fmt.Fprintf(&s.out, " %q", *text)
	}
	s.out.WriteString("\n")
}

// register runs "register [id=] [life=] [cluster=] [dirs=] [previous=]". life is the incarnation,
// and previous the epoch of a clean stop.
func (s *script) register(td *datadriven.TestData) []record {
	r := Registration{
		BrokerID: 1, ClusterID: "c", Endpoints: []Endpoint{{"PLAINTEXT", "h", 9092, "PLAINTEXT"}},
	}
	incarnation := 1
	td.MaybeScanArgs(s.t, "life", &incarnation)
	r.Incarnation[15] = byte(incarnation)
	id := 1
	td.MaybeScanArgs(s.t, "id", &id)
	r.BrokerID = int32(id)
	td.MaybeScanArgs(s.t, "cluster", &r.ClusterID)
	if td.HasArg("dir") {
		r.LogDirs = [][16]byte{{15: 0xd}}
	}
	var dirs string
	td.MaybeScanArgs(s.t, "dirs", &dirs)
	r.LogDirs = append(r.LogDirs, parseDirs(dirs)...)
	td.MaybeScanArgs(s.t, "previous", &r.PreviousEpoch)
	records, err := s.d.register(r)
	s.printOutcome("broker %d", err, id)
	return records
}

// create runs "create [v=] [validate]". Each line is "name partitions factor [0:1,2 ...] [key=value
// ...]". The name may be quoted.
func (s *script) create(td *datadriven.TestData) []record {
	req := kmsg.NewPtrCreateTopicsRequest()
	version := 7
	td.MaybeScanArgs(s.t, "v", &version)
	req.SetVersion(int16(version))
	req.ValidateOnly = td.HasArg("validate")
	for line := range strings.Lines(td.Input) {
		t := kmsg.NewCreateTopicsRequestTopic()
		name, rest := unquoteFirst(strings.TrimSpace(line))
		words := strings.Fields(rest)
		t.Topic = name
		t.NumPartitions = int32(atoi(s.t, words[0]))
		t.ReplicationFactor = int16(atoi(s.t, words[1]))
		for _, w := range words[2:] {
			if key, value, ok := strings.Cut(w, "="); ok {
				c := kmsg.NewCreateTopicsRequestTopicConfig()
				c.Name = key
				c.Value = nullable(value)
				t.Configs = append(t.Configs, c)
				continue
			}
			index, replicas, _ := strings.Cut(w, ":")
			a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
			a.Partition = int32(atoi(s.t, index))
			a.Replicas = ints(s.t, replicas)
			t.ReplicaAssignment = append(t.ReplicaAssignment, a)
		}
		req.Topics = append(req.Topics, t)
	}
	resp, records := s.d.createTopics(req)
	for _, t := range resp.Topics {
		s.printResult("%s id %s %d/%d", t.ErrorCode, t.ErrorMessage, t.Topic, shortID(t.TopicID),
			t.NumPartitions, t.ReplicationFactor)
		if t.ErrorCode == 0 && td.HasArg("configs") {
			for _, c := range t.Configs {
				if c.Source != int8(config.Default) {
					fmt.Fprintf(&s.out, "   %s=%q source %d\n", c.Name, *c.Value, c.Source)
				}
			}
			fmt.Fprintf(&s.out, "   %d configs\n", len(t.Configs))
		}
	}
	return records
}

// delete runs "delete [v=]". Each line has a name, id=hex, or both.
func (s *script) delete(td *datadriven.TestData) []record {
	req := kmsg.NewPtrDeleteTopicsRequest()
	version := 6
	td.MaybeScanArgs(s.t, "v", &version)
	req.SetVersion(int16(version))
	for line := range strings.Lines(td.Input) {
		e := kmsg.NewDeleteTopicsRequestTopic()
		for _, w := range strings.Fields(line) {
			if id, ok := strings.CutPrefix(w, "id="); ok {
				n, err := strconv.ParseUint(id, 16, 8)
				if err != nil {
					s.t.Fatal(err)
				}
				e.TopicID[15] = byte(n)
				continue
			}
			name, _ := unquoteFirst(w)
			e.Topic = &name
			req.TopicNames = append(req.TopicNames, name)
		}
		req.Topics = append(req.Topics, e)
	}
	resp, records := s.d.deleteTopics(req)
	for _, t := range resp.Topics {
		name := "(null)"
		if t.Topic != nil {
			name = *t.Topic
		}
		s.printResult("%s id %s", t.ErrorCode, t.ErrorMessage, name, shortID(t.TopicID))
	}
	return records
}

// partitions runs "partitions [validate] [timeout=]". Each line is "name count [1,2 ...]". "none"
// stands for an empty list of assignments.
func (s *script) partitions(td *datadriven.TestData) []record {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.SetVersion(3)
	timeout := 1000
	td.MaybeScanArgs(s.t, "timeout", &timeout)
	req.TimeoutMillis = int32(timeout)
	req.ValidateOnly = td.HasArg("validate")
	for line := range strings.Lines(td.Input) {
		words := strings.Fields(line)
		t := kmsg.NewCreatePartitionsRequestTopic()
		t.Topic = words[0]
		t.Count = int32(atoi(s.t, words[1]))
		for _, w := range words[2:] {
			if w == "none" {
				t.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{}
				continue
			}
			a := kmsg.NewCreatePartitionsRequestTopicAssignment()
			if w != "-" {
				a.Replicas = ints(s.t, w)
			}
			t.Assignment = append(t.Assignment, a)
		}
		req.Topics = append(req.Topics, t)
	}
	resp, records := s.d.createPartitions(req)
	for _, t := range resp.Topics {
		s.printResult("%s", t.ErrorCode, t.ErrorMessage, t.Topic)
	}
	return records
}

// alter runs "alter" and "incremental". Each line is "type name op...", with a numeric resource
// type. In values, <null> is null and · is a space. The operations are:
//
//	key=value   SET
//	+key=value  APPEND
//	-key=value  SUBTRACT
//	!key        DELETE
//	?key=value  an unknown operation
func (s *script) alter(td *datadriven.TestData) []record {
	var as []alteration
	for line := range strings.Lines(td.Input) {
		kind, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		a := alteration{kind: kmsg.ConfigResourceType(atoi(s.t, kind)), replace: td.Cmd == "alter"}
		a.name, rest = unquoteFirst(rest)
		for _, w := range strings.Fields(rest) {
			op := configOp{key: w}
			if i := strings.IndexByte("+-!?", w[0]); i >= 0 {
				op.op = []kmsg.IncrementalAlterConfigOp{2, 3, 1, 9}[i]
				op.key = w[1:]
			}
			if key, value, ok := strings.Cut(op.key, "="); ok {
				op.key = key
				op.value = nullable(strings.ReplaceAll(value, "·", " "))
			}
			a.ops = append(a.ops, op)
		}
		as = append(as, a)
	}
	records := s.d.alterConfigs(as)
	for _, a := range as {
		s.printOutcome("%d %q", a.err, a.kind, a.name)
	}
	return records
}

// formatRecord formats a record that has been applied. A partition change shows its result.
func (s *script) formatRecord(r record) string {
	switch r := r.(type) {
	case clusterRecord:
		return "cluster " + r.clusterID
	case levelRecord:
		return fmt.Sprint("level ", r.level)
	case featureRecord:
		return fmt.Sprintf("feature %s %d", r.name, r.level)
	case brokerRecord:
		return fmt.Sprintf("broker %d life %s", r.broker.ID, shortID(r.broker.Incarnation))
	case topicRecord:
		return fmt.Sprintf("topic %s id %s, %s",
			r.name, shortID(r.id), formatPartitions(r.partitions))
	case partitionsRecord:
		return fmt.Sprintf("partitions of %s from %d, %s",
			shortID(r.topicID), r.first, formatPartitions(r.partitions))
	case removeTopicRecord:
		return "remove topic " + shortID(r.topicID)
	case configRecord:
		value := "(removed)"
		if r.value != nil {
			value = strconv.Quote(*r.value)
		}
		return fmt.Sprintf("config %d %q %s %s", r.resource, r.name, r.key, value)
	case partitionChangeRecord:
		t := s.im.TopicByID(r.topicID)
		return fmt.Sprintf("%s-%d %s", t.Name, r.index, describePartition(&t.Partitions[r.index]))
	case epochRecord:
		return fmt.Sprintf("%s-%d epoch %d", s.im.TopicByID(r.topicID).Name, r.index, r.leaderEpoch)
	case clearELRRecord:
		return "clear elr of " + r.topic
	case restartRecord:
		return fmt.Sprintf("restart of %d", r.id)
	case brokerChangeRecord:
		change := map[int8]string{1: "fenced", -1: "unfenced"}[r.fenced]
		if r.shutdown {
			change += "shutting down"
		}
		if r.logDirs != nil {
			change += "dirs " + formatDirs(r.logDirs)
		}
		if r.cordoned != nil {
			change += "cordons [" + formatDirs(r.cordoned) + "]"
		}
		return fmt.Sprintf("broker %d epoch %d %s", r.id, r.epoch, change)
	case removeBrokerRecord:
		return fmt.Sprintf("remove broker %d", r.id)
	case quotaRecord:
		value := "(removed)"
		if r.value != nil {
			value = fmt.Sprint(*r.value)
		}
		return fmt.Sprintf("quota %s %s %s", formatQuotaEntity(r.entity), r.key, value)
	case credentialRecord:
		if r.credential == nil {
			return fmt.Sprintf("credential %q mechanism %d (removed)", r.user, r.mechanism)
		}
		return fmt.Sprintf("credential %q mechanism %d iterations %d stored %x",
			r.user, r.mechanism, r.credential.Iterations, r.credential.StoredKey[:4])
	case producerIDsRecord:
		return fmt.Sprintf("producer ids for %d epoch %d, next %d",
			r.brokerID, r.brokerEpoch, r.next)
	}
	return fmt.Sprintf("%#v", r)
}

func formatPartitions(ps []Partition) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d partitions:", len(ps))
	for i, p := range ps[:min(len(ps), 4)] {
		fmt.Fprintf(&b, " %d:%v", i, p.Replicas)
		if len(p.ISR) != len(p.Replicas) {
			fmt.Fprintf(&b, "isr%v", p.ISR)
		}
		if len(p.Directories) > 0 && p.Directories[0] != [16]byte{} {
			b.WriteString("dir")
		}
	}
	return b.String()
}

func nullable(s string) *string {
	if s == "<null>" {
		return nil
	}
	return &s
}

func unquoteFirst(s string) (first, rest string) {
	if prefix, err := strconv.QuotedPrefix(s); err == nil {
		first, _ = strconv.Unquote(prefix)
		return first, strings.TrimSpace(s[len(prefix):])
	}
	first, rest, _ = strings.Cut(s, " ")
	return first, strings.TrimSpace(rest)
}

func atoi(t *testing.T, s string) int {
	t.Helper()
	n, err := strconv.Atoi(s)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func ints(t *testing.T, s string) (ns []int32) {
	t.Helper()
	if s == "" {
		return nil
	}
	for _, w := range strings.Split(s, ",") {
		ns = append(ns, int32(atoi(t, w)))
	}
	return ns
}
