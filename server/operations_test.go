package server

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/membership"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/server/internal/control"
)

// sortedRows returns the rows of a server's table in a fixed order.
func sortedRows(s *Server) []control.Row {
	rows := s.operations.Rows()
	slices.SortFunc(rows,
		func(a, b control.Row) int { return strings.Compare(a.String(), b.String()) })
	return rows
}

// emptyCall returns a request for an operation, without arguments.
func emptyCall(t testing.TB, op control.Operation) kmsg.Request {
	req, err := op.Encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	return req
}

func topLevelCode(resp kmsg.Response) int16 {
	return int16(reflect.ValueOf(resp).Elem().FieldByName("ErrorCode").Int())
}

// setClusterRight makes op the only right of alice. It gives her none if op is zero.
func (c *testCluster) setClusterRight(op kmsg.ACLOperation) {
	c.requestAs("bob", 1, 9092, &kmsg.DeleteACLsRequest{
		Version: 3,
		Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType: kmsg.ACLResourceTypeAny, Operation: kmsg.ACLOperationAny,
			ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			PermissionType:      kmsg.ACLPermissionTypeAny,
		}},
	})
	if op != 0 {
		acl := topicACL("User:alice", op, security.ClusterName)
		acl.ResourceType = kmsg.ACLResourceTypeCluster
		c.requestAs("bob", 1, 9092,
			&kmsg.CreateACLsRequest{Version: 3, Creations: []kmsg.CreateACLsRequestCreation{acl}})
	}
	settle()
}

// The script lists the operations that each caller gets through. A new row must appear there, so
// that its rights are reviewed.
func TestEachOperationAdmitsOnlyItsCallers(t *testing.T) {
	rights := map[string]kmsg.ACLOperation{
		"describe": kmsg.ACLOperationDescribe, "alter": kmsg.ACLOperationAlter,
		"cluster-action": kmsg.ACLOperationClusterAction,
	}
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, securedCluster(t)...)
		id := others(c.controller())[0]
		datadriven.RunTest(t, "testdata/operations.txt",
			func(t *testing.T, d *datadriven.TestData) string {
				var right string
				var port int
				d.MaybeScanArgs(t, "right", &right)
				d.ScanArgs(t, "port", &port)
				c.setClusterRight(rights[right])
				var admitted strings.Builder
				for _, row := range sortedRows(c.nodes[id].Server) {
					req := emptyCall(t, row.Operation)
					if row.Who == control.Alter { // No node has this ID, so nothing changes.
						req, _ = row.Encode(map[string]int{"node": 99})
					}
					resp := c.requestAs(d.Cmd, id, int32(port), req)
					if topLevelCode(resp) != kerr.ClusterAuthorizationFailed.Code {
						fmt.Fprintln(&admitted, row)
					}
				}
				return admitted.String()
			})
	})
}

func TestNoOperationIsServedWithoutALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, securedCluster(t)...)
		for _, row := range sortedRows(c.nodes[1].Server) {
			for _, address := range []string{"127.0.0.1:9092", "127.0.0.1:9093"} {
				client := protocol.NewClient(c.clientAt(address).overTLS().conn, "test")
				if _, err := client.Request(t.Context(), new(kmsg.ApiVersionsRequest)); err != nil {
					t.Fatal(err)
				}
				if resp,
					err := client.Request(t.Context(), emptyCall(t, row.Operation)); err == nil {
					t.Errorf("the %v at %s: %+v", row, address, resp)
				}
			}
		}
	})
	s, _ := startGuarded(t, withAuthorizer)
	anonymous := dial(t, s)
	for _, row := range sortedRows(s) {
		req := emptyCall(t, row.Operation)
		resp := anonymous.ask(req)
		if code := topLevelCode(resp); code != kerr.ClusterAuthorizationFailed.Code {
			t.Errorf("the %v on a listener without SASL: code %d", row, code)
		}
	}
}

// A broker of v0.5.0 forwards any command of a client with ALTER, apart from four.
func TestControllerRefusesForwardedCallsThatAreNotForClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t)
		from := c.nodes[others(c.controller())[0]]
		for _, row := range sortedRows(from.Server) {
			req, ok := emptyCall(t, row.Operation).(*kmsg.UnregisterBrokerRequest)
			if !ok || row.Who == control.Alter && row.Where == control.OnController {
				continue
			}
			client := membership.Client{Principal: "User:alice"}
			resp, err := from.controller.Link.Forward(t.Context(), client, req)
			want := kerr.ClusterAuthorizationFailed
			if row.Who == control.Alter { // The forwarding broker should have run it.
				want = kerr.UnsupportedVersion
			}
			if err != nil || topLevelCode(resp) != want.Code {
				t.Errorf("the %v: %+v, %v", row, resp, err)
			}
		}
	})
}

func TestOperationWithoutARowIsRefused(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer, asSuperUser)
	c := dial(t, s)
	for _, op := range []control.Operation{
		control.Report("new"), control.Command("new"), control.Command(string(report.KindDisk)),
		control.Report(report.OpBackup),
	} {
		req := emptyCall(t, op)
		if code := topLevelCode(c.ask(req)); code != kerr.UnsupportedVersion.Code {
			t.Errorf("the %v: code %d", op, code)
		}
	}
	want := "UnregisterBroker command=new outcome=UNSUPPORTED_VERSION\n" +
		"UnregisterBroker command=disk outcome=UNSUPPORTED_VERSION\n"
	if got := takeAudit(lines, "INFO"); got != want {
		t.Errorf("the audit log has\n%s", got)
	}
}

func TestEachOperationHasOneRow(t *testing.T) {
	s, _ := startGuarded(t)
	listed := len(s.handlers.operations(s.tiers)) + len(s.custodian.operations()) +
		len(s.upkeep.Operations()) +
		len(deletedOperations(s.deleted))
	if served := len(sortedRows(s)); listed != served {
		t.Errorf("%d rows serve %d operations", listed, served)
	}
}

// The requests are those that the commands of v0.5.0 send.
func TestCommandsAreAuditedWithTheirArguments(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer)
	c := dial(t, s)
	for _, tt := range []struct {
		cmd  report.Command
		want string
	}{
		{report.Command{Op: report.NodeDraining, Node: 3}, "broker=3 command=draining"},
		{
			report.Command{Op: report.OpInvite,
				Invitation: report.Invitation{ID: "i", Verifier: []byte("secret")}},
			"invitation=i command=invite",
		},
		{report.Command{Op: report.OpBackup, Name: report.BackupFull}, "command=backup kind=full"},
		{
			report.Command{Op: report.OpPromote, Promote: report.Promote{Force: true}},
			"command=promote force=true keepAll=false dryRun=false",
		},
		{
			report.Command{Op: report.OpRestore,
				Restore: report.RestoreRequest{Topic: "t", As: "u"}},
			"command=restore topic=t as=u dryRun=false",
		},
		{report.Command{Op: report.OpProvision, Access: []byte("secret")}, "command=provision"},
	} {
		do(c, tt.cmd.Request())
		want := "UnregisterBroker " + tt.want + " outcome=CLUSTER_AUTHORIZATION_FAILED\n"
		if got := takeAudit(lines, "INFO"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
