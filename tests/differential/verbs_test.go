package differential

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// verb runs a command that is not an API request. The package documentation lists them.
func (r *runner) verb(c *command) (string, error) {
	words := strings.Fields(c.args)
	arg := func(i int) string {
		if i < len(words) {
			return words[i]
		}
		return ""
	}
	switch c.verb {
	case "wait":
		if n := arg(0); n != "" {
			c.conn = n
		}
		return r.readResponse(c, time.Now())
	case "silent":
		return r.silent(c)
	case "connect":
		return "", r.connect(c.conn, c.args)
	case "allow", "deny", "revoke":
		rights, err := parseRights(strings.TrimPrefix(c.args, arg(0)))
		if err != nil {
			return "", err
		}
		return "", r.changeACLs(c.verb, arg(0), rights)
	case "login":
		r.users[c.conn] = strings.ReplaceAll(arg(0), "%", r.names.tag)
		fallthrough
	case "close":
		if cn := r.conns[c.conn]; cn != nil {
			cn.sock.Close()
			delete(r.conns, c.conn)
		}
		return "", nil
	case "raw":
		return r.raw(c)
	case "topic":
		return "", r.topic(arg(0), arg(1), words[min(2, len(words)):])
	case "settle":
		_, err := r.internal("DescribeTransactions v0 TransactionalIDs=[" + c.args +
			"] | while /Prepare/")
		return "", err
	case "warm":
		r.warm()
		return "", nil
	case "restart":
		return "", r.restart(arg(0))
	}
	return "", fmt.Errorf("no such command")
}

// internal runs a command on a separate connection, without affecting names or coverage.
func (r *runner) internal(source string) (string, error) {
	c, err := parseCommand("internal: " + source)
	if err != nil {
		return "", err
	}
	names := r.names
	seen := r.seen
	defer func() {
		r.names = names
		r.seen = seen
	}()
	r.names = names.clone()
	r.seen = nil
	return r.execute(c)
}

func (r *runner) clusterID() string {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	req.Topics = []kmsg.MetadataRequestTopic{}
	c, err := r.conn("internal")
	if err == nil {
		err = c.send(req)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	resp, _, err := c.receive(responseTimeout)
	if err != nil {
		r.t.Fatal(err)
	}
	return *resp.(*kmsg.MetadataResponse).ClusterID
}

// warm waits until both coordinators are loaded and producer ids are available.
func (r *runner) warm() {
	for _, s := range []string{
		"FindCoordinator v4 CoordinatorType=0 CoordinatorKeys=[x] | while /COORDINATOR/",
		"FindCoordinator v4 CoordinatorType=1 CoordinatorKeys=[x] | while /COORDINATOR/",
		"InitProducerID v4 TransactionalID=null | while /COORDINATOR/",
		"InitProducerID v4 TransactionalID=%warm TransactionTimeoutMillis=1000 " +
			"| while /COORDINATOR/",
		"ListGroups v5 | while /LOAD/",
		"ListTransactions v2 | while /LOAD/",
	} {
		if _, err := r.internal(s); err != nil {
			r.t.Fatalf("%s: %v", s, err)
		}
	}
}

func (r *runner) topic(name, partitions string, configs []string) error {
	var list []string
	for _, kv := range configs {
		k, v, _ := strings.Cut(kv, "=")
		list = append(list, fmt.Sprintf("Name=%s Value=%q", k, v))
	}
	create := fmt.Sprintf(
		"CreateTopics v7 Topics=[Topic=%s NumPartitions=%s ReplicationFactor=1 Configs=[%s]]",
		name, partitions, strings.Join(list, "; "))
	c, err := parseCommand("internal: " + create)
	if err != nil {
		return err
	}
	seen := r.seen
	r.seen = nil
	defer func() { r.seen = seen }()
	text, err := r.execute(c) // records the topic id
	if err == nil && strings.Contains(text, "ErrorCode") {
		err = errors.New(text)
	}
	if err != nil {
		return err
	}
	_, err = r.internal("ListOffsets v7 ReplicaID=-1 Topics=[" + everyPartition(name, partitions) +
		"] | while /ErrorCode/")
	return err
}

// changesMetadata lists the APIs whose effects Apache Kafka applies after it responds.
var changesMetadata = map[string]bool{
	"CreateTopics":              true,
	"DeleteTopics":              true,
	"CreatePartitions":          true,
	"AlterConfigs":              true,
	"IncrementalAlterConfigs":   true,
	"AlterClientQuotas":         true,
	"AlterUserSCRAMCredentials": true,
	"AlterPartitionAssignments": true,
	"UpdateFeatures":            true,
	"CreateACLs":                true,
	"DeleteACLs":                true,
	"ElectLeaders":              true,
	"CreateDelegationToken":     true,
	"RenewDelegationToken":      true,
	"ExpireDelegationToken":     true,
	"AddRaftVoter":              true,
}

// catchUp waits until the broker has applied all earlier metadata changes, by creating a topic.
func (r *runner) catchUp() error {
	r.synced++
	names := r.names
	defer func() { r.names = names }()
	r.names = names.clone()
	return r.topic(fmt.Sprintf("%%catch-up-%d", r.synced), "1", nil)
}

func everyPartition(topic, partitions string) string {
	var ps []string
	var n int
	fmt.Sscan(partitions, &n)
	for i := range n {
		ps = append(ps, fmt.Sprintf("Partition=%d CurrentLeaderEpoch=-1 Timestamp=-1", i))
	}
	return "Topic=" + topic + " Partitions=[" + strings.Join(ps, "; ") + "]"
}

// connect opens a connection. args is Client=TEXT or Client=null.
func (r *runner) connect(name, args string) error {
	to := struct{ Client *string }{}
	rd := &reader{text: args, names: r.names}
	if err := rd.fillStruct(&to); err != nil {
		return err
	}
	_, err := r.open(name, to.Client)
	return err
}

func (r *runner) silent(c *command) (string, error) {
	within, err := time.ParseDuration(c.args)
	if err != nil {
		return "", err
	}
	_, err = r.conns[c.conn].frame(within)
	if errors.Is(err, errNoResponse) {
		return "", nil
	}
	return "", fmt.Errorf("not silent: %v", err)
}

// raw sends a hand-built frame. Key, Version, Client and Tags (hex) form the header, followed by
// Body. Size overrides the length prefix, and Frame replaces the whole frame. The response is
// printed in hex if Key and Version do not identify its type.
func (r *runner) raw(c *command) (string, error) {
	f := struct {
		Key, Version int16
		Client       *string
		Tags         string
		Body, Frame  []byte
		Size         *int32
	}{Key: -1}
	rd := &reader{text: c.args, names: r.names}
	if err := rd.fillStruct(&f); err != nil {
		return "", err
	}
	cn, err := r.conn(c.conn)
	if err != nil {
		return "", err
	}
	cn.last++
	frame := f.Frame
	if frame == nil {
		tags, err := hex.DecodeString(f.Tags)
		if err != nil {
			return "", err
		}
		rest := append(append(header(f.Key, f.Version, cn.last, f.Client, false), tags...),
			f.Body...)
		size := uint32(len(rest))
		if f.Size != nil {
			size = uint32(*f.Size)
		}
		frame = append(binary.BigEndian.AppendUint32(nil, size), rest...)
	}
	cn.sent = append(cn.sent, sent{decodable(f.Key, f.Version), cn.last})
	if err := cn.write(frame); err != nil || c.async {
		return "", err
	}
	return r.readResponse(c, time.Now())
}

// decodable returns a request that determines the response type, or nil if the type is unknown.
func decodable(key, version int16) kmsg.Request {
	req := kmsg.RequestForKey(key)
	if req == nil || (version < 0 || version > req.MaxVersion()) && key != 18 {
		return nil
	}
	req.SetVersion(version)
	return req
}

func (r *runner) restart(how string) error {
	for name, cn := range r.conns {
		cn.sock.Close()
		delete(r.conns, name)
	}
	switch how {
	case "kill":
		r.peer.Kill()
	case "stop":
		r.peer.Stop()
	default:
		return errors.New("want kill or stop")
	}
	r.peer.Restart()
	return nil
}
