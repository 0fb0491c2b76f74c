package server

import (
	"context"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/network"
)

const asSuperUser = "super.users=User:ANONYMOUS"

// takeAudit returns the audit lines, from the name of the API onward, and clears the log.
func takeAudit(l *testenv.LogBuffer, level string) (text string) {
	for _, line := range l.Take("level=" + level + " msg=audit principal=User:ANONYMOUS client=") {
		_, rest, _ := strings.Cut(line, " listener=PLAINTEXT clientId=test api=")
		text += rest
	}
	return regexp.MustCompile(`topicId=\S+`).ReplaceAllString(text, "topicId=ID")
}

func TestAuditLines(t *testing.T) {
	allowing, allowed := startGuarded(t, withAuthorizer, asSuperUser)
	denying, denied := startGuarded(t, withAuthorizer)
	clients := []*client{dial(t, allowing), dial(t, denying)}
	apis := map[string]*api{}
	for a := range allowing.apis.all {
		apis[kmsg.NameForKey(a.key)] = a
	}
	datadriven.RunTest(t, "testdata/audit.txt", func(t *testing.T, d *datadriven.TestData) string {
		req := kmsg.RequestForKey(apis[d.Cmd].key)
		req.SetVersion(apis[d.Cmd].max)
		if err := json.Unmarshal([]byte(d.Input), req); err != nil {
			t.Fatal(err)
		}
		for _, c := range clients {
			c.receive(req, c.send(req))
		}
		if allowed.Count("secret")+denied.Count("secret") > 0 {
			t.Errorf("%s logged a secret", d.Cmd)
		}
		return takeAudit(allowed, "INFO") + takeAudit(denied, "INFO")
	})
}

func TestOpenBrokerAuditsOnlyOnRequest(t *testing.T) {
	s, lines := startGuarded(t)
	c := dial(t, s)
	c.createTopic("a", 1)
	equal(t, "by default", takeAudit(lines, "INFO"), "")
	c.alter(loggerResource, "1", "oncelog.audit.logger=DEBUG")
	c.createTopic("b", 1)
	equal(t, "at DEBUG", takeAudit(lines, "DEBUG"),
		"CreateTopics topic=b partitions=1 outcome=OK\n")
	if s.apis[kmsg.Produce].guard != nil || s.apis[kmsg.Fetch].guard != nil {
		t.Error("the guard is on the data path")
	}
}

func TestSilencingTheAuditIsAudited(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer, asSuperUser)
	dial(t, s).alter(loggerResource, "1", "root=FATAL")
	equal(t, "audit", takeAudit(lines, "INFO"),
		"IncrementalAlterConfigs broker_logger=1 change=SET key=root value=FATAL outcome=OK\n")
}

func TestFailuresDoNotCrowdChangesOutOfTheAudit(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer, asSuperUser)
	req := &kmsg.CreateACLsRequest{Version: 3}
	for i := range 400 {
		req.Creations = append(req.Creations,
			topicACL("invalid"+strconv.Itoa(i), kmsg.ACLOperationRead, "t"),
			topicACL("User:"+strconv.Itoa(i), kmsg.ACLOperationRead, "t"))
	}
	do(dial(t, s), req)
	if ok, bad := lines.Count("outcome=OK"), lines.Count("outcome=INVALID"); ok != 400 ||
		bad != 30 {
		t.Errorf("%d changes and %d failures were logged", ok, bad)
	}
}

func TestChangeIsAuditedIfItsClientDisconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lines := startGuarded(t, withAuthorizer, asSuperUser)
		s.apis[kmsg.DeleteGroups].handle = func(r *network.Request) network.Pending {
			return network.Await(func(ctx context.Context) kmsg.Response {
				<-ctx.Done()
				return r.Body.ResponseKind()
			})
		}
		c := dial(t, s)
		for range 2 { // the first wait is canceled, and the second skipped
			c.send(&kmsg.DeleteGroupsRequest{Groups: []string{"g"}})
		}
		synctest.Wait()
		c.conn.Close()
		synctest.Wait()
		equal(t, "audit", takeAudit(lines, "INFO"),
			strings.Repeat("DeleteGroups group=g outcome=UNKNOWN\n", 2))
	})
}

func TestRequestsWithoutEffectDoNotFloodTheAudit(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer, asSuperUser)
	c := dial(t, s)
	c.createTopic("a", 1)
	create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 0}
	topic := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "a",
	}
	for i := range 400 {
		name := "x" + strconv.Itoa(i)
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: name})
		topic.Configs = append(topic.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: name, Op: kmsg.IncrementalAlterConfigOpDelete,
		})
	}
	do(c, create)
	do(c, &kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{topic},
	})
	equal(t, "lines", strconv.Itoa(lines.Count("msg=audit")), "31")
}

func TestAuditHidesAMisplacedKey(t *testing.T) {
	s, lines := startGuarded(t, withAuthorizer, asSuperUser)
	dial(t, s).alter(kmsg.ConfigResourceTypeBroker, "1",
		"listener.name.x.ssl.keystore.location=-----BEGIN PRIVATE KEY-----")
	equal(t, "hidden values", strconv.Itoa(lines.Count("value=[hidden]")), "1")
}

func TestRoutineCommitsDoNotFloodTheAudit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lines := startGuarded(t, withAuthorizer, asSuperUser)
		_, c := prepareTxns(t, s)
		lines.Take("level=INFO")
		for offset := range int64(61) {
			do(c.client, offsetCommit(8, "g", "", -1, offset, "t", 0))
			do(c.client, offsetCommit(8, "g", "member", 1, offset, "t", 0))
			time.Sleep(time.Minute)
		}
		equal(t, "audit", takeAudit(lines, "INFO"),
			"OffsetCommit group=g partitions=1 offsets=t-0:0 outcome=OK\n"+
				"OffsetCommit group=g partitions=1 offsets=t-0:60 outcome=OK suppressed=59\n")
	})
}

// Neither a consumer of the same user nor a failed attempt hides a reset.
func TestOffsetResetsAreAudited(t *testing.T) {
	s, lines := startLogged(t, withAuthorizer, asSuperUser)
	admin := dial(t, s)
	admin.findCoordinator()
	id := admin.createTopic("t", 2)
	do(dial(t, s), offsetCommit(8, "g", "", -1, 1, "t", 0))
	lines.Take("level=INFO")
	do(admin, offsetCommit(8, "g", "", -1, 7, "missing", 0))
	do(admin, offsetCommit(10, "g", "", -1, 7, id, 9, id, 0, id, 1))
	equal(t, "audit", takeAudit(lines, "INFO"),
		"OffsetCommit group=g outcome=UNKNOWN_TOPIC_OR_PARTITION\n"+
			"OffsetCommit group=g partitions=2 offsets=t-0:7,t-1:7 outcome=OK\n")
}
