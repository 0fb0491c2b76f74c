package groupcoordinator

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/controlmarkers"
	"oncelog/coordinator"
)

// TestScripts runs the scripts in testdata/scripts. Each input line is a command with key=value
// arguments: "as" names the caller, and "g" the group (default "g"). The -rewrite flag updates the
// expected output.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		h := newHarness(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd != "run" {
				t.Fatalf("%s: unknown directive %q", d.Pos, d.Cmd)
			}
			for line := range strings.Lines(d.Input) {
				words := strings.Fields(line)
				if len(words) == 0 || strings.HasPrefix(words[0], "#") {
					continue
				}
				a := args{}
				for _, w := range words[1:] {
					k, v, _ := strings.Cut(w, "=")
					a[k] = v
				}
				h.tb = t
				h.command(words[0], a)
			}
			return h.flush()
		})
	})
}

type args map[string]string

func (a args) text(key, fallback string) string {
	if v, ok := a[key]; ok {
		return v
	}
	return fallback
}

func (a args) number(key string, fallback int64) int64 {
	n, err := strconv.ParseInt(a.text(key, strconv.FormatInt(fallback, 10)), 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

// pointer returns the value of key, or nil if it is absent.
func (a args) pointer(key string) *string {
	if v, ok := a[key]; ok {
		return &v
	}
	return nil
}

func (a args) list(key string) []string {
	if a[key] == "" {
		return nil
	}
	return strings.Split(a[key], ",")
}

// command runs one line of a script.
func (h *harness) command(name string, a args) {
	if run := commands[name]; run != nil {
		run(h, a)
		return
	}
	var to coordinator.Token
	switch name {
	case "settings", "advance", "restart", "fail-next", "state", "hard":
	default:
		to = h.token(a.text("as", name))
	}
	do := func(out coordinator.Output) { h.apply(out, to) }
	group := a.text("g", "g")
	switch name {
	case "settings":
		h.applySettings(a)
	case "advance":
		d, err := time.ParseDuration(a.text("by", "0s"))
		if err != nil {
			h.tb.Fatal(err)
		}
		h.advance(d)
	case "restart":
		h.restart()
	case "fail-next":
		h.failing = true
	case "join":
		do(h.m.JoinGroup(h.now, to, Client{ID: a.text("client", "c"), Host: "/127.0.0.1"},
			parseJoin(group, a)))
	case "sync":
		do(h.m.SyncGroup(h.now, to, parseSync(group, a)))
	case "heartbeat":
		r := kmsg.NewPtrHeartbeatRequest()
		r.Group = group
		r.MemberID = a["member"]
		r.InstanceID = a.pointer("instance")
		r.Generation = int32(a.number("gen", 1))
		do(h.m.Heartbeat(h.now, to, r))
	case "leave":
		do(h.m.LeaveGroup(h.now, to, parseLeave(group, a)))
	case "commit":
		do(h.m.OffsetCommit(h.now, to, parseCommit(group, a)))
	case "txn-commit":
		do(h.m.TxnOffsetCommit(h.now, to, parseTxnCommit(group, a), nil))
	case "marker":
		_, abort := a["abort"]
		do(coordinator.Marker{
			Marker:        controlmarkers.Marker{Commit: !abort},
			ProducerID:    a.number("pid", 1),
			ProducerEpoch: int16(a.number("epoch", 0)),
		}.Output(to))
	case "fetch":
		_, stable := a["stable"]
		do(h.m.OffsetFetch(to, parseFetch(group, a), stable))
	case "offset-delete":
		do(h.m.OffsetDelete(to, parseOffsetDelete(group, a)))
	case "delete-group":
		do(h.m.DeleteGroup(to, group))
	case "delete-topic":
		do(h.m.ForgetTopic(to, a["topic"], [16]byte{}))
	case "describe":
		do(h.m.DescribeGroup(to, group, int16(a.number("v", 6))))
	case "list":
		do(h.m.ListGroups(to, a.list("states"), a.list("types")))
	case "state":
		h.printf("%s", h.softState())
	case "hard":
		h.printf("%s", h.hardState(h.m))
	default:
		h.tb.Fatalf("unknown command %q", name)
	}
}

func (h *harness) applySettings(a args) {
	s := &h.m.settings
	s.MaxSize = int32(a.number("max-size", int64(s.MaxSize)))
	s.InitialRebalanceDelayMillis = int32(a.number("delay", int64(s.InitialRebalanceDelayMillis)))
	s.RetentionMillis = a.number("retention", s.RetentionMillis)
	s.RetentionCheckMillis = a.number("check", s.RetentionCheckMillis)
	s.MetadataMaxBytes = int32(a.number("metadata", int64(s.MetadataMaxBytes)))
	h.settings = *s
	if h.m.sweeper.timer.Running() {
		h.m.timers.Stop(&h.m.sweeper.timer)
		h.m.sweeper.arm(h.now)
	}
}

// subscription encodes a subscription to topics, which are separated by "+". Text after a leading
// "!" is returned as raw bytes.
func subscription(topics string) []byte {
	if raw, ok := strings.CutPrefix(topics, "!"); ok {
		return []byte(raw)
	}
	v := kmsg.NewConsumerMemberMetadata()
	v.Version = 1
	v.Topics = strings.Split(topics, "+")
	return v.AppendTo(nil)
}

func parseJoin(group string, a args) *kmsg.JoinGroupRequest {
	r := kmsg.NewPtrJoinGroupRequest()
	r.Version = int16(a.number("v", 9))
	r.Group = group
	r.MemberID = a["member"]
	r.InstanceID = a.pointer("instance")
	r.SessionTimeoutMillis = int32(a.number("session", 10000))
	r.RebalanceTimeoutMillis = int32(a.number("rebalance", 60000))
	r.ProtocolType = a.text("type", consumerProtocol)
	for _, p := range strings.Split(a.text("protocols", "range:t"), ",") {
		if name, topics, ok := strings.Cut(p, ":"); ok {
			r.Protocols = append(r.Protocols, kmsg.JoinGroupRequestProtocol{
				Name: name, Metadata: subscription(topics),
			})
		}
	}
	return r
}

func parseSync(group string, a args) *kmsg.SyncGroupRequest {
	r := kmsg.NewPtrSyncGroupRequest()
	r.Version = 5
	r.Group = group
	r.MemberID = a["member"]
	r.InstanceID = a.pointer("instance")
	r.Generation = int32(a.number("gen", 1))
	r.ProtocolType = a.pointer("type")
	r.Protocol = a.pointer("protocol")
	for _, pair := range a.list("assign") {
		id, what, _ := strings.Cut(pair, ":")
		r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID: id, MemberAssignment: []byte(what),
		})
	}
	return r
}

func parseLeave(group string, a args) *kmsg.LeaveGroupRequest {
	r := kmsg.NewPtrLeaveGroupRequest()
	r.Version = int16(a.number("v", 5))
	r.Group = group
	r.MemberID = a["member"]
	if r.Version < 3 {
		return r
	}
	for _, one := range strings.Split(a.text("members", a.text("member", "")), ",") {
		id, instance, static := strings.Cut(one, "/")
		m := kmsg.NewLeaveGroupRequestMember()
		m.MemberID = id
		if static {
			m.InstanceID = &instance
		}
		r.Members = append(r.Members, m)
	}
	return r
}

// offsetArg is an argument of the form topic/partition:offset:metadata. Requests use leader epoch
// 5, and a topic id that ends in the first byte of the name.
type offsetArg struct {
	topic     string
	partition int32
	offset    int64
	metadata  *string
}

func (a args) offsets() []offsetArg {
	var all []offsetArg
	for _, s := range a.list("o") {
		var o offsetArg
		place, rest, _ := strings.Cut(s, ":")
		topic, p, _ := strings.Cut(place, "/")
		o.topic = topic
		n, _ := strconv.Atoi(p)
		o.partition = int32(n)
		number, metadata, ok := strings.Cut(rest, ":")
		o.offset, _ = strconv.ParseInt(number, 10, 64)
		if ok {
			o.metadata = &metadata
		}
		all = append(all, o)
	}
	return all
}

func fakeTopicID(topic string) (id [16]byte) {
	if topic != "" {
		id[15] = topic[0]
	}
	return id
}

func parseCommit(group string, a args) *kmsg.OffsetCommitRequest {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Version = int16(a.number("v", 10))
	r.Group = group
	r.MemberID = a["member"]
	r.InstanceID = a.pointer("instance")
	r.Generation = int32(a.number("gen", -1))
	r.RetentionTimeMillis = a.number("retention", -1)
	for _, o := range a.offsets() {
		t := kmsg.NewOffsetCommitRequestTopic()
		t.Topic = o.topic
		t.TopicID = fakeTopicID(o.topic)
		t.Partitions = []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: o.partition, Offset: o.offset, LeaderEpoch: 5, Metadata: o.metadata},
		}
		r.Topics = append(r.Topics, t)
	}
	return r
}

func parseTxnCommit(group string, a args) *kmsg.TxnOffsetCommitRequest {
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.Version = int16(a.number("v", 6))
	r.Group = group
	r.MemberID = a["member"]
	r.InstanceID = a.pointer("instance")
	r.Generation = int32(a.number("gen", -1))
	r.ProducerID = a.number("pid", 1)
	r.ProducerEpoch = int16(a.number("epoch", 0))
	for _, o := range a.offsets() {
		t := kmsg.NewTxnOffsetCommitRequestTopic()
		t.Topic = o.topic
		t.TopicID = fakeTopicID(o.topic)
		t.Partitions = []kmsg.TxnOffsetCommitRequestTopicPartition{
			{Partition: o.partition, Offset: o.offset, LeaderEpoch: 5, Metadata: o.metadata},
		}
		r.Topics = append(r.Topics, t)
	}
	return r
}

func parseFetch(group string, a args) *kmsg.OffsetFetchRequestGroup {
	r := kmsg.NewOffsetFetchRequestGroup()
	r.Group = group
	r.MemberID = a.pointer("member")
	r.MemberEpoch = int32(a.number("gen", -1))
	for _, o := range a.offsets() {
		r.Topics = append(r.Topics, kmsg.OffsetFetchRequestGroupTopic{
			Topic: o.topic, Partitions: []int32{o.partition},
		})
	}
	return &r
}

func parseOffsetDelete(group string, a args) *kmsg.OffsetDeleteRequest {
	r := kmsg.NewPtrOffsetDeleteRequest()
	r.Group = group
	for _, o := range a.offsets() {
		t := kmsg.NewOffsetDeleteRequestTopic()
		t.Topic = o.topic
		t.Partitions = []kmsg.OffsetDeleteRequestTopicPartition{{Partition: o.partition}}
		r.Topics = append(r.Topics, t)
	}
	return r
}
