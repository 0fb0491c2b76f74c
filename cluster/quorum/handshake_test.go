package quorum

import (
	"bytes"
	"strings"
	"testing"

	"oncelog/protocol"
)

func testStatus(id int32) status {
	return status{
		identity:    identity{id, protocol.UUID{byte(id)}, []int32{1, 2, 3}, protocol.UUID{1}},
		Incarnation: protocol.UUID{0, byte(id)}, ClusterID: "c", Level: Level, Address: "h:1",
		Members: map[int32]protocol.UUID{1: {1}, 2: {2}, 3: {3}},
	}
}

// Node 2 calls node 1.
func TestJudge(t *testing.T) {
	emptied := func(h *hello) { h.From.Directory = protocol.UUID{9} }
	for _, c := range []struct {
		change  func(*hello)
		running bool
		want    string
	}{
		{func(*hello) {}, true, ""},
		{func(h *hello) { h.From.ClusterID = "" }, false, ""},
		{func(h *hello) { h.From = testStatus(1) }, true, ""},
		{func(h *hello) { h.Version++ }, false, "version 2"},
		{func(h *hello) { h.From.ClusterID = "d" }, false, "to cluster d, and node 1 to cluster c"},
		{func(h *hello) { h.To = 3 }, false, "node 1 answers at the address of voter 3"},
		{func(h *hello) { h.From.NodeID = 4 }, false, "not among the voters"},
		{func(h *hello) { h.From.Voters = []int32{1, 2} }, false, "different voters"},
		{func(h *hello) { h.From.NodeID = 1 }, false, "node id 1 is used"},
		{func(h *hello) {
			h.From.NodeID = 4
			h.From.Address = ""
		}, false, ""},
		{func(h *hello) {
			h.From.NodeID = 4
			h.From.Voters = nil
		}, false, ""},
		{func(h *hello) { h.From.Address = "h\n:1" }, false, "malformed"},
		{func(h *hello) {
			h.From.Incarnation[0] = 9
			h.From.Address = "x:1"
		}, true, "id 2 is used"},
		{func(h *hello) { // a clone's vote
			h.From.Incarnation[0] = 9
			h.From.Address = "x:1"
			h.Directory = protocol.UUID{1}
		}, true, "id 2 is used"},
		{func(h *hello) {
			h.From = status{identity: identity{4, protocol.UUID{4}, nil, protocol.UUID{4}}}
		}, false, "unrelated metadata"},
		{emptied, true, "node id 2 is used"},
		{emptied, false, "node 2 has lost the disk"},
		{func(h *hello) { h.Directory = protocol.UUID{9} }, false, "node 1 has another disk"},
		{func(h *hello) {
			emptied(h)
			h.Directory = protocol.UUID{1}
		}, false, ""},
	} {
		own := testStatus(1)
		h := hello{Version: handshakeVersion, From: testStatus(2), To: 1}
		c.change(&h)
		var running status
		if c.running {
			running = testStatus(h.From.NodeID)
		}
		directory, isVoter := own.Members[h.From.NodeID]
		got, _ := own.refusalOf(&h, Node{Voter: isVoter, directory: directory}, &running)
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %q, want %q", h, got, c.want)
		}
	}
}

// Whatever a caller sends, an accepted one has an identity, and the answer can be read back.
func FuzzHello(f *testing.F) {
	f.Add(appendMessage(nil,
		hello{
			Version: handshakeVersion, From: testStatus(2), To: 1, Directory: protocol.UUID{1},
			Probe: true,
		}))
	f.Add(appendMessage(nil, hello{Version: handshakeVersion, From: testStatus(7)}))
	f.Add([]byte("\xff\xff{"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var h hello
		if readMessage(bytes.NewReader(data), &h) != nil {
			return
		}
		own := testStatus(1)
		own.Refusal, _ = own.refusalOf(&h, Node{}, new(status))
		n := Node{
			ID: h.From.NodeID, directory: h.From.Directory, Address: h.From.Address,
			described: true,
		}
		if parsed, ok := parseAddress(n.raftAddress()); own.Refusal == "" && (!ok || parsed != n) {
			t.Errorf("accepted %+v", h)
		}
		if err := readMessage(bytes.NewReader(appendMessage(nil, own)), new(status)); err != nil {
			t.Error(err)
		}
	})
}
