package topicpages

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui"
	"oncelog/console/ui/uitest"
	"oncelog/internal/testenv"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

// cleanupCells returns the text of the last three cells in a topic's row.
func cleanupCells(b *uitest.Browser, topic string) string {
	_, row, _ := strings.Cut(b.Get(listPath+"?q="+topic), "<tbody>")
	row, _, _ = strings.Cut(row, "</td></tr>")
	cells := strings.Split(row, "</td>")
	text := strings.Join(cells[max(len(cells)-3, 0):], " | ")
	text = regexp.MustCompile(`<[^>]*>`).ReplaceAllString(text, " ")
	return strings.Join(strings.Fields(text), " ")
}

func TestTheListShowsWhatEachTopicKeeps(t *testing.T) {
	b := uitest.New(t, register, "log.retention.hours=48", "remote.log.storage.system.enable=true",
		"remote.log.storage.url=file:"+t.TempDir())
	const tiered = "remote.storage.enable=true\n"
	for i, c := range [][2]string{
		{"", "2 d | off | off"},
		{"retention.ms=-1", "no limit | off | off"},
		{"retention.ms=9223372036854775807\nretention.bytes=1024", "1.0 KiB | off | off"},
		{"cleanup.policy=compact\nretention.ms=1000", "no limit | on | off"},
		{"cleanup.policy=compact, delete\nretention.bytes=0", "2 d or 0 B | on | off"},
		{tiered, "2 d | off | 0 B"},
		{tiered + "local.retention.ms=3600000", "2 d | off | 0 B local: 1 h"},
		{tiered + "remote.log.copy.disable=true", "2 d | off | 0 B not copying"},
	} {
		name := fmt.Sprint("topic", i)
		post(t, b, 200, "Created", listPath+"/create", "name", name, "settings", c[0])
		if got := cleanupCells(b, name); got != c[1] {
			t.Errorf("with %q: got %q, want %q", c[0], got, c[1])
		}
	}
	post(t, b, 200, "Created", listPath+"/create", "name", "big",
		"settings", tiered+"segment.bytes=1048576")
	w := surveytest.NewWriter(t, b.Cluster, "")
	w.ValueBytes = 600_000
	for range 2 { // The second record closes the first segment.
		w.Write(survey.TopicPartition{Topic: "big"}, 1)
	}
	testenv.WaitFor(t, time.Minute, "the list has the size of the tier", func() bool {
		return cleanupCells(b, "big") == "2 d | off | 586.0 KiB"
	})
}

func TestCleanupIsUnknownWithoutTheRightToReadIt(t *testing.T) {
	c := surveytest.Start(t,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	surveytest.NewTopics(t, c, 1, "listed", "readable")
	var acls kmsg.CreateACLsRequest
	acls.Version = 3
	for topic, op := range map[string]kmsg.ACLOperation{
		"*": kmsg.ACLOperationDescribe, "readable": kmsg.ACLOperationDescribeConfigs,
	} {
		acls.Creations = append(acls.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic, Operation: op,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:al",
			Host: "*", PermissionType: kmsg.ACLPermissionTypeAllow,
		})
	}
	if _, err := c.Request(t.Context(), 1, &acls); err != nil {
		t.Fatal(err)
	}
	b := uitest.Over(t, c.Servers[0].As("User:al", netip.MustParseAddr("127.0.0.1")), register)
	for topic, want := range map[string]string{
		"listed": "– | – | –", "readable": "7 d | off | off",
	} {
		if got := cleanupCells(b, topic); got != want {
			t.Errorf("%s: got %q, want %q", topic, got, want)
		}
	}
}

func TestOnlyTheSettingsOfOnePageAreRead(t *testing.T) {
	c := surveytest.Start(t)
	var names []string
	for i := range 3 * ui.PageSize {
		names = append(names, fmt.Sprint("topic", i))
	}
	surveytest.NewTopics(t, c, 1, names...)
	var asked []int
	uitest.Over(t, survey.ClusterFunc(func(
		ctx context.Context, node int32, req kmsg.Request,
	) (kmsg.Response, error) {
		if configs, ok := req.(*kmsg.DescribeConfigsRequest); ok {
			asked = append(asked, len(configs.Resources))
		}
		return c.Request(ctx, node, req)
	}), register).Get(listPath + "?sort=size")
	if len(asked) != 1 || asked[0] != ui.PageSize {
		t.Errorf("the requests named %v topics", asked)
	}
}
