package console_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"oncelog/console/internal/accesspages"
	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/security"
	"oncelog/survey/surveytest"
)

const (
	usersPath  = "/ui/access"
	aclsPath   = "/ui/access/acls"
	quotasPath = "/ui/access/quotas"

	withAuthorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)

// as returns the pages of a cluster whose super user is root, as a user sees them.
func as(t *testing.T, c *surveytest.Cluster, user string) *uitest.Browser {
	b := uitest.Over(t, c.Servers[0].As("User:"+user, netip.MustParseAddr("127.0.0.1")),
		func(s *ui.Site) {
			registerGroups(s)
			accesspages.Register(s, &security.Authorizer{SuperUsers: []string{"User:root"}})
		})
	b.Principal = "User:" + user
	return b
}

func rule(user, actions, resources string) []string {
	return []string{"user", user, "actions", actions, "resources", resources}
}

func TestRulesAreChangedInTheWordsOfTheCommands(t *testing.T) {
	root := as(t, surveytest.Start(t, withAuthorizer, "super.users=User:root"), "root")
	_, body := root.Post(aclsPath+"/allow", rule("al", "read, write", "orders shop.*")...)
	if !strings.Contains(body, `+ allow al read 'shop.*'\n`) ||
		!strings.Contains(body, "+ allow al read group:al") {
		t.Error(body)
	}
	wantPost(t, root, http.StatusOK, aclsPath+"/deny", rule(hostile, "all", "orders")...)
	wantPost(t, root, http.StatusBadRequest, aclsPath+"/deny", rule("al", "reed", "orders")...)
	wantText(t, root.Get(usersPath), "al no password 10 rules", "root no password super user")
	why := ui.URL("/ui/access/why", rule("al", "write", "shop.tea")...)
	wantText(t, root.Get(why), "Allowed.", "by the rule: allow al write 'shop.*'")
	wantPost(t, root, http.StatusOK, aclsPath+"/revoke", rule("al", "write", "shop.*")...)
	wantText(t, root.Get(why), "Denied.")

	action, _ := formOf(t, root.Get(aclsPath), aclsPath+"/remove") // the hostile name is first
	wantPost(t, root, http.StatusOK, action)
	wantPost(t, root, http.StatusBadRequest, action)
	wantPost(t, root, http.StatusOK, usersPath+"/remove?name=al")
	wantText(t, root.Get(aclsPath), "No rules")
}

func TestAccessPagesNeedTheRightsOfTheCommands(t *testing.T) {
	c := surveytest.Start(t, withAuthorizer, "super.users=User:root")
	root := as(t, c, "root")
	al := as(t, c, "al")
	for _, path := range []string{usersPath, aclsPath, "/ui/access/why?user=a", quotasPath} {
		if status, body := al.Status(path); status != http.StatusForbidden {
			t.Error(path, status, body)
		}
	}
	wantPost(t, root, http.StatusOK, aclsPath+"/allow", rule("al", "describe", "cluster:")...)
	if page := al.Get(usersPath); strings.Contains(page, "root") {
		t.Error("a super user is revealed:", page)
	}
	const denied = http.StatusForbidden
	wantPost(t, al, denied, aclsPath+"/allow", rule("al", "all", "cluster:")...)
	wantPost(t, al, denied, usersPath+"/add", "name", "bo")
	wantPost(t, al, denied, quotasPath+"/set", "user", "bo", "key", "request_percentage",
		"value", "1")
}

func TestAdministratorsCannotLockThemselvesOut(t *testing.T) {
	c := surveytest.Start(t, withAuthorizer, "super.users=User:root")
	root := as(t, c, "root")
	al := as(t, c, "al")
	wantPost(t, root, http.StatusOK, aclsPath+"/allow", rule("al", "alter", "cluster:")...)
	remove, _ := formOf(t, al.Get(aclsPath), aclsPath+"/remove")
	for action, fields := range map[string][]string{
		remove:                              nil,
		aclsPath + "/revoke":                rule("al", "all", "cluster:"),
		aclsPath + "/deny":                  rule("*", "describe", "cluster:"),
		aclsPath + "/deny?from=127.0.0.0/8": rule("al", "alter", "cluster:"),
		usersPath + "/remove?name=al":       nil,
		usersPath + "/remove?name=root":     nil,
		usersPath + "/passwd?name=root":     nil,
	} {
		wantPost(t, al, http.StatusConflict, action, fields...)
	}
	wantPost(t, al, http.StatusOK, aclsPath+"/deny?from=10.0.0.1", rule("al", "all", "cluster:")...)
	wantPost(t, root, http.StatusOK, remove)

	// The first ACL of the cluster ends the default that has let everybody in.
	c = surveytest.Start(t, withAuthorizer, "allow.everyone.if.no.acl.found=true")
	b := uitest.Over(t, c.Servers[0].As("", netip.Addr{}), func(s *ui.Site) {
		accesspages.Register(s, &security.Authorizer{AllowIfNoACL: true})
	})
	wantPost(t, b, http.StatusConflict, aclsPath+"/allow", rule("al", "all", "cluster:")...)
	wantPost(t, b, http.StatusOK, aclsPath+"/allow", rule("ANONYMOUS", "alter", "cluster:")...)
}

func startOpen(t *testing.T) *uitest.Browser {
	return uitest.New(t, func(s *ui.Site) { accesspages.Register(s, nil) })
}

func TestGeneratedPasswordIsShownOnlyInTheResponse(t *testing.T) {
	b := startOpen(t)
	var audit strings.Builder
	b.Site.Audit = func(_ string, _ netip.Addr, details ...any) { fmt.Fprint(&audit, details...) }
	submit := func(action, password string) (w *httptest.ResponseRecorder, elsewhere string) {
		form := url.Values{"name": {"al"}, "password": {password}, "_page": {usersPath}}
		r := httptest.NewRequest(http.MethodPost, action, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set(ui.TokenHeader, b.Site.Token(ui.Caller{Principal: b.Principal}))
		w = b.Do(r)
		return w, fmt.Sprint(w.Header(), audit.String(), b.Get(usersPath))
	}
	w, elsewhere := submit(usersPath+"/add", "")
	password := regexp.MustCompile(`[A-Z2-7]{26}`).FindString(w.Body.String())
	if password == "" || strings.Contains(elsewhere, password) ||
		w.Header().Get("Cache-Control") != "no-store" || w.Header().Get("Set-Cookie") != "" {
		t.Error(w.Body, elsewhere)
	}
	for action, want := range map[string]int{
		"/add": http.StatusBadRequest, "/passwd": http.StatusSeeOther,
		"/passwd?password=x": http.StatusBadRequest,
	} {
		w, elsewhere = submit(usersPath+action, "chosen")
		if w.Code != want || strings.Contains(w.Body.String()+elsewhere, "chosen") {
			t.Error(action, w.Code, w.Body, elsewhere)
		}
	}
	wantText(t, b.Get(usersPath), "This broker has no authorizer", "al password")
	wantText(t, b.Get(aclsPath), "oncelog secure")
	wantPost(t, b, http.StatusBadRequest, aclsPath+"/allow", rule("al", "read", "orders")...)
}

func TestQuotasAreSetAndRemoved(t *testing.T) {
	b := startOpen(t)
	const set = quotasPath + "/set?key=producer_byte_rate"
	wantPost(t, b, http.StatusOK, set, "user", "<script>", "client-id", "*", "value", "2048")
	for _, query := range []string{
		"&value=1", "&user=a&value=0", "&user=a&value=1MB", "&user=a&value=NaN", "&ip=*&value=1",
	} {
		wantPost(t, b, http.StatusBadRequest, set+query)
	}
	page := b.Get(quotasPath)
	wantText(t, page, "each – producer_byte_rate 2.0 KiB/s")
	action, _ := formOf(t, page, quotasPath+"/remove")
	wantPost(t, b, http.StatusOK, action)
	_, body := b.Status(quotasPath)
	var list struct{ Total int }
	if err := json.Unmarshal([]byte(body), &list); err != nil || list.Total != 0 {
		t.Error(body)
	}
}
