package server

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
)

// A malformed frame closes its connection, logs one warning, and affects no other client.
func TestHostileFramesCloseTheirConnectionOnly(t *testing.T) {
	s, lines := startLogged(t)
	other := dial(t, s)
	header := func(key, version int16, rest ...byte) []byte {
		b := binary.BigEndian.AppendUint32(nil, uint32(8+2+len(rest)))
		b = binary.BigEndian.AppendUint16(b, uint16(key))
		b = binary.BigEndian.AppendUint16(b, uint16(version))
		b = append(b, 0, 0, 0, 1)
		b = append(b, 0xff, 0xff) // null client id
		return append(b, rest...)
	}
	bomb := header(3, 1, 0x7f, 0xff, 0xff, 0xff)
	for name, c := range map[string]struct {
		bytes []byte
		half  bool // the peer stops writing
		want  string
	}{
		"negative size": {bytes: []byte{0xff, 0xff, 0xff, 0xfe, 1, 2, 3}, want: "-2 bytes"},
		"zero size":     {bytes: []byte{0, 0, 0, 0}, want: "0 bytes"},
		"huge size":     {bytes: []byte{0x7f, 0xff, 0xff, 0xff}, want: "2147483647 bytes"},
		"above the limit": {
			bytes: []byte{0x06, 0x40, 0x00, 0x01}, want: "socket.request.max.bytes",
		},
		"HTTP":              {bytes: []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), want: "HTTP"},
		"TLS":               {bytes: []byte{0x16, 3, 1, 0, 0xa5, 1, 0, 0}, want: "TLS"},
		"header too short":  {bytes: []byte{0, 0, 0, 3, 0, 3, 0}, want: "header"},
		"unknown key":       {bytes: header(9999, 0), want: "9999"},
		"negative key":      {bytes: header(-1, 0), want: "-1"},
		"unserved key":      {bytes: header(4, 0), want: "4"},
		"unserved version":  {bytes: header(0, 2), want: "v2"},
		"version too high":  {bytes: header(3, 99, 0), want: "v99"},
		"negative version":  {bytes: header(3, -1), want: "v-1"},
		"array bomb":        {bytes: bomb, want: "unreadable Metadata"},
		"truncated body":    {bytes: header(12, 0, 0, 5, 'g'), want: "unreadable Heartbeat"},
		"truncated request": {bytes: []byte{0, 0, 1, 0, 0, 3, 0, 1}, half: true, want: "4 of 256"},
		"truncated size":    {bytes: []byte{0, 0}, half: true, want: "2 of the 4"},
	} {
		t.Run(name, func(t *testing.T) {
			lines.Take("level=WARN")
			c2 := dial(t, s)
			c2.write(c.bytes)
			if c.half {
				c2.conn.(*net.TCPConn).CloseWrite()
			}
			c2.expectClosedOrReset()
			got := lines.Take("level=WARN")
			if len(got) != 1 || !strings.Contains(got[0], c.want) {
				t.Errorf("logged %q, want one line with %q", got, c.want)
			}
		})
	}
	if resp := do(other, kmsg.NewPtrApiVersionsRequest()); resp.ErrorCode != 0 {
		t.Errorf("other connection: error %d", resp.ErrorCode)
	}
	if n := s.network.Stats().RequestBytes; n != 0 {
		t.Errorf("requests still hold %d bytes", n)
	}
}

// expectClosedOrReset is like expectClosed, but allows the reset that unread input causes.
func (c *client) expectClosedOrReset() {
	c.t.Helper()
	c.conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	n, err := c.conn.Read(make([]byte, 1))
	if ne, ok := err.(net.Error); n > 0 || err == nil || ok && ne.Timeout() {
		c.t.Fatalf("%d bytes, error %v: the connection is still open", n, err)
	}
}

func heartbeat(group string) *kmsg.HeartbeatRequest {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version = 4
	req.Group = group
	return req
}

// A panic returns UNKNOWN_SERVER_ERROR and closes only its own connection.
func TestPanicFailsRequestAndClosesConnection(t *testing.T) {
	for name, handle := range map[string]func(*network.Request) network.Pending{
		"ordered part": func(*network.Request) network.Pending { panic("broken") },
		"pending": func(*network.Request) network.Pending {
			return network.Await(func(context.Context) kmsg.Response { panic("broken") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, lines := startLogged(t)
			s.apis[kmsg.Heartbeat].handle = handle
			c := dial(t, s)
			resp := do(c, heartbeat("g"))
			if resp.ErrorCode != kerr.UnknownServerError.Code {
				t.Errorf("error %d", resp.ErrorCode)
			}
			c.expectClosed()
			got := lines.Take("level=ERROR")
			if len(got) != 1 || !strings.Contains(got[0], "conn_test.go") {
				t.Errorf("logged %q, want one line with a stack", got)
			}
			do(dial(t, s), kmsg.NewPtrApiVersionsRequest())
		})
	}
}

func TestErrorResponseCoversEveryResource(t *testing.T) {
	offsets := kmsg.NewPtrListOffsetsRequest()
	offsets.Version = 7
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = "t"
	topic.Partitions = append(topic.Partitions, kmsg.NewListOffsetsRequestTopicPartition(),
		kmsg.NewListOffsetsRequestTopicPartition())
	topic.Partitions[1].Partition = 1
	offsets.Topics = append(offsets.Topics, topic)
	resp := handler.ErrorResponse(offsets, kerr.UnknownServerError.Code).(*kmsg.ListOffsetsResponse)
	got := fmt.Sprintf("%s-%d: %v", resp.Topics[0].Topic, resp.Topics[0].Partitions[1].Partition,
		codeName(resp.Topics[0].Partitions[1].ErrorCode))
	if got != "t-1: UNKNOWN_SERVER_ERROR" {
		t.Errorf("got %s", got)
	}
	producers := kmsg.NewPtrDescribeProducersRequest()
	producers.Topics = append(producers.Topics, kmsg.DescribeProducersRequestTopic{
		Topic: "t", Partitions: []int32{4},
	})
	described := handler.ErrorResponse(producers,
		kerr.UnknownServerError.Code).(*kmsg.DescribeProducersResponse)
	if got := described.Topics[0].Partitions[0]; got.Partition != 4 ||
		got.ErrorCode != kerr.UnknownServerError.Code {
		t.Errorf("got %+v", got)
	}
	produce := produceRequest(9, "t", 2, 0, nil)
	if handler.ErrorResponse(produce, kerr.UnknownServerError.Code) != nil {
		t.Error("acks=0 has a response")
	}
	// errorResponse supports every version of every API.
	for _, row := range apis {
		for version := row.min; version <= row.max; version++ {
			req := kmsg.RequestForKey(row.key)
			req.SetVersion(version)
			if d, ok := req.(interface{ Default() }); ok {
				d.Default()
			}
			handler.ErrorResponse(req, kerr.UnknownServerError.Code)
		}
	}
}

// max.connections delays further clients, and max.connections.per.ip rejects them.
func TestConnectionLimits(t *testing.T) {
	s := startServer(t, "max.connections=2")
	first := dial(t, s)
	second := dial(t, s)
	do(first, kmsg.NewPtrApiVersionsRequest())
	do(second, kmsg.NewPtrApiVersionsRequest())
	third := dial(t, s)
	id := third.send(kmsg.NewPtrApiVersionsRequest())
	if n := s.network.Stats().Connections; n != 2 {
		t.Errorf("%d connections", n)
	}
	first.conn.Close()
	third.receive(kmsg.NewPtrApiVersionsRequest(), id)

	s = startServer(t, "max.connections.per.ip=1")
	only := dial(t, s)
	do(only, kmsg.NewPtrApiVersionsRequest())
	dial(t, s).expectClosedOrReset()
	only.conn.Close()
	waitFor(t, "the connection to close", func() bool { return s.network.Stats().Connections == 0 })
	do(dial(t, s), kmsg.NewPtrApiVersionsRequest())

	s = startServer(t, "max.connections.per.ip=0",
		"max.connections.per.ip.overrides=10.0.0.1:7,127.0.0.1:1")
	do(dial(t, s), kmsg.NewPtrApiVersionsRequest())
	dial(t, s).expectClosedOrReset()
	s = startServer(t, "max.connections.per.ip.overrides=127.0.0.1:0")
	dial(t, s).expectClosedOrReset()
}

// Stop ends long polls and sends their responses.
func TestStopCompletesRequestsInFlight(t *testing.T) {
	s, stop := startStoppable(t, Options{Config: testConfig(t, t.TempDir())})
	c := dial(t, s)
	c.createTopic("t", 1)
	poll := fetchRequest(12, "t", 0, 0)
	poll.MaxWaitMillis = 60_000
	id := c.send(poll)
	waitFor(t, "the poll to arrive", func() bool { return s.network.Stats().Requests == 1 })
	begin := time.Now()
	go stop()
	if resp := c.receive(poll, id).(*kmsg.FetchResponse); resp.ErrorCode != 0 {
		t.Errorf("error %d", resp.ErrorCode)
	}
	c.expectClosed()
	stop() // waits for the first call
	if took := time.Since(begin); took > 5*time.Second {
		t.Errorf("took %v", took)
	}
}

func TestLongPollHoldsNoRequestMemory(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.createTopic("t", 1)
	req := fetchRequest(12, "t", 0, 0)
	req.MaxWaitMillis = 60_000
	req.MinBytes = 1
	c.write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	waitFor(t, "the fetch to wait", func() bool {
		stats := s.network.Stats()
		return stats.Requests == 1 && stats.RequestBytes == 0
	})
}
