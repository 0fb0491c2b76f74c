package console_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/internal/profiles"
	"oncelog/console/ui"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

func expect(t *testing.T, h *profiles.Handler, c ui.Caller, path string, status int, text string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, ui.WithCaller(httptest.NewRequest("GET", profiles.Root+path, nil), c))
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		t.Errorf("%s as %s: %d %.100q", path, c.Principal, w.Code, w.Body)
	}
}

func TestOnlyALoginWithAlterGetsProfiles(t *testing.T) {
	c := surveytest.Start(t, "super.users=User:root;User:ANONYMOUS",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	acls := kmsg.NewPtrCreateACLsRequest()
	acls.Version = 3
	for user, op := range map[string]kmsg.ACLOperation{
		"User:viewer": kmsg.ACLOperationDescribe, "User:ops": kmsg.ACLOperationAlter,
	} {
		acls.Creations = append(acls.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeCluster, ResourceName: "kafka-cluster",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: user, Host: "*",
			Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	if _, err := c.Request(t.Context(), 1, acls); err != nil {
		t.Fatal(err)
	}
	as := func(user string) ui.Caller {
		return ui.Caller{
			Principal: "User:" + user, LoggedIn: user != "ANONYMOUS", Local: true,
			Cluster: c.Servers[0].As("User:"+user, netip.IPv6Loopback()),
		}
	}
	h := profiles.New()
	h.Close() // recordings end at once
	for path, text := range map[string]string{
		"": "go tool pprof", "heap": "\x1f\x8b", "goroutine?debug=2": "goroutine ",
		"profile": "\x1f\x8b", "block?debug=1": "contention", "mutex": "\x1f\x8b", "trace": "go 1.",
	} {
		expect(t, h, as("ANONYMOUS"), path, 403, "http.security.protocol")
		expect(t, h, as("viewer"), path, 403, "ALTER")
		expect(t, h, as("other"), path, 403, "ALTER")
		expect(t, h, as("ops"), path, 200, text)
	}
	expect(t, h, as("root"), "cmdline", 404, "no such profile")
	expect(t, h, as("root"), "profile?seconds=301", 400, "1 to 300")
	expect(t, h, ui.Caller{LoggedIn: true}, "heap", 404, "http.console.enable")
	_, route := http.DefaultServeMux.Handler(httptest.NewRequest("GET", profiles.Root, nil))
	if route != "" {
		t.Errorf("the default mux serves %s", route)
	}
}

func TestOneRecordingRunsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := profiles.New()
		admin := ui.Caller{LoggedIn: true, Cluster: survey.ClusterFunc(
			func(context.Context, int32, kmsg.Request) (kmsg.Response, error) {
				return &kmsg.DescribeClusterResponse{ClusterAuthorizedOperations: -1}, nil
			})}
		go expect(t, h, admin, "mutex?seconds=5", 200, "")
		time.Sleep(4 * time.Second)
		expect(t, h, admin, "block", 409, "another profile")
		time.Sleep(2 * time.Second)
		expect(t, h, admin, "block", 200, "")
	})
}
