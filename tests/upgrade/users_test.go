package upgrade

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withUsers was written by the last release of data format 2, which had no ACLs. The passwords are
// NAME-secret. The user "gone" was deleted, and the topic orders has one record.
const withUsers = "testdata/users/format-2.zip"

func checkUsersAndQuotas(t *testing.T, cl *kgo.Client) {
	t.Helper()
	admin := kadm.NewClient(cl)
	users, err := admin.DescribeUserSCRAMs(t.Context())
	noError(t, err)
	quotas, err := admin.DescribeClientQuotas(t.Context(), false, nil)
	noError(t, err)
	var lines []string
	for name, u := range users {
		lines = append(lines, fmt.Sprintf("%s %v", name, u.CredInfos))
	}
	for _, q := range quotas {
		lines = append(lines,
			fmt.Sprintf("%v %s=%.1f", q.Entity, q.Values[0].Key, q.Values[0].Value))
	}
	const want = `alice [SCRAM-SHA-256=iterations=4096 SCRAM-SHA-512=iterations=8192]
bob [SCRAM-SHA-512=iterations=4096]
{client-id=<default>, user=bob} request_percentage=112.5
{ip=192.0.2.1} connection_creation_rate=100.0
{user=alice} producer_byte_rate=1048576.0
`
	if got := sortedLines(lines); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestEarlierUsersAndQuotasAreKept(t *testing.T) {
	t.Parallel()
	cl := client(t, start(t, unpack(t, withUsers)), kgo.ConsumeTopics("orders"))
	checkUsersAndQuotas(t, cl)
	consume(t, cl, 1)
}
