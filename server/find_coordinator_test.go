package server

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/network"
	"oncelog/server/internal/handler"
	"oncelog/txncoordinator"
)

// The first FindCoordinator creates the topic and waits until the coordinator is loaded.
func TestFirstFindCoordinator(t *testing.T) {
	s := startServer(t)
	c := txnClient{dial(t, s)}
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version = 4
	req.CoordinatorType = 1
	req.CoordinatorKeys = []string{"a", "", "é😀", "a"}
	resp := do(c.client, req)
	host, port := network.SplitAddr(s.Addrs()["PLAINTEXT"])
	for i, row := range resp.Coordinators {
		if row.Key != req.CoordinatorKeys[i] || row.ErrorCode != 0 || row.NodeID != 1 ||
			row.Host != host || row.Port != port || *row.ErrorMessage != "" {
			t.Errorf("%+v", row)
		}
	}
	if p, code := c.init(5, "a", txncoordinator.NoProducer); code != 0 || p.Epoch != 0 {
		t.Errorf("InitProducerId: %d %v", code, p)
	}
	if got := len(s.node.Image().Topic("__transaction_state").Partitions); got != 2 {
		t.Errorf("%d partitions", got)
	}
}

func TestFindCoordinatorMessages(t *testing.T) {
	s := startServer(t)
	c := dial(t, s)
	c.findCoordinator()
	const malformed = handler.MalformedRequest
	invalid := kerr.InvalidRequest.Code
	for _, row := range []struct {
		version int16
		kind    int8
		key     string
		code    int16
		message string
	}{
		{1, 0, "g", 0, "NONE"}, {3, 1, "x", 0, "NONE"}, {4, 0, "", 0, ""},
		{1, 2, "g", invalid, malformed}, {3, 7, "g", invalid, malformed},
		{4, 7, "g", invalid, malformed},
		{6, -1, "g", invalid, malformed},
		{5, 2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0", invalid, ""}, {6, 2, "g", invalid, ""},
		{6, 2, "g:x:0", invalid, ""},
		{6, 2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0", 0, ""}, {6, 2, "a:b:AAAAAAAAAAAAAAAAAAAAAQ:0", 0, ""},
	} {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version = row.version
		req.CoordinatorType = row.kind
		req.CoordinatorKey = row.key
		req.CoordinatorKeys = []string{row.key}
		resp := do(c, req)
		got := kmsg.FindCoordinatorResponseCoordinator{
			NodeID: resp.NodeID, Host: resp.Host, Port: resp.Port, ErrorCode: resp.ErrorCode,
			ErrorMessage: resp.ErrorMessage,
		}
		if row.version >= 4 {
			got = resp.Coordinators[0]
		}
		if got.ErrorCode != row.code || *got.ErrorMessage != row.message ||
			(got.NodeID == -1) != (row.code != 0) || (got.Port == -1) != (row.code != 0) {
			t.Errorf("v%d type %d %q: %+v %q",
				row.version, row.kind, row.key, got, *got.ErrorMessage)
		}
	}
}

// A canceled creation logs no warning, and the next attempt succeeds.
func TestCancelDuringInternalTopicCreation(t *testing.T) {
	s, lines := startLogged(t)
	gone, leave := context.WithCancel(t.Context())
	leave()
	_, err := s.creator.EnsureInternalTopic(gone, offsetsTopic)
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want context.Canceled", err)
	}
	if warnings := lines.Take("level=WARN"); len(warnings) > 0 {
		t.Errorf("logged %s", warnings)
	}
	if _, err := s.creator.EnsureInternalTopic(t.Context(), offsetsTopic); err != nil {
		t.Fatal(err)
	}
}
