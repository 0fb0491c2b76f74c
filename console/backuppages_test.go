package console_test

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/internal/backuppages"
	"oncelog/console/ui/uitest"
	"oncelog/protocol/report"
	"oncelog/survey"
	"oncelog/survey/surveytest"
)

const backupsPath = "/ui/backups"

func TestBackupsPageWithoutABucket(t *testing.T) {
	b := uitest.New(t, backuppages.Register)
	page := b.Get(backupsPath)
	wantText(t, page, "This cluster has no bucket", "remote.log.storage.url")
	if strings.Contains(page, "Back up now") {
		t.Error(page)
	}
	wantPost(t, b, http.StatusBadRequest, backupsPath+"/now")
}

func TestBackUpNowNeedsItsRight(t *testing.T) {
	c := surveytest.Start(t, withAuthorizer, "super.users=User:root",
		"remote.log.storage.url=file:"+t.TempDir())
	browse := func(user string) *uitest.Browser {
		b := uitest.Over(t, c.Servers[0].As("User:"+user, netip.MustParseAddr("127.0.0.1")),
			backuppages.Register)
		b.Principal = "User:" + user
		return b
	}
	al := browse("al")
	if status, body := al.Status(backupsPath); status != http.StatusForbidden {
		t.Errorf("without rights: %d %s", status, body)
	}
	wantPost(t, as(t, c, "root"), http.StatusOK, aclsPath+"/allow",
		rule("al", "describe", "cluster:")...)
	wantText(t, al.Get(backupsPath), "Last backup None yet", "Only on request",
		"No topic is tiered")
	wantPost(t, al, http.StatusForbidden, backupsPath+"/now")

	root := browse("root")
	wantText(t, root.Get(backupsPath), "Back up now")
	wantPost(t, root, http.StatusOK, backupsPath+"/now")
	surveytest.Until(t, func(context.Context) error {
		var status report.BucketStatus
		al.JSON(backupsPath, &status)
		if status.LastPoint.IsZero() {
			return errors.New("there is no backup")
		}
		return nil
	})
	wantText(t, al.Get(backupsPath), " ago", "this cluster")
}

func TestBackupsPageShowsTheWholeStatus(t *testing.T) {
	last := time.Date(2026, 1, 31, 8, 0, 0, 0, time.UTC)
	status := report.BucketStatus{
		URL: "s3://logs/<script>", IntervalMillis: 60_000, RetentionMillis: 86_400_000,
		LastPoint: last, AgeMillis: 90_000, Running: true, CopiedBytes: 2048, KeyID: "abcd",
		TieredTopics: 2, TierSizes: map[string]int64{"small": 1 << 10, "large": 1 << 20},
		WaitingBytes: 3 << 20, WaitingMillis: 5000, History: "own",
		Held: []report.HeldTier{{Topic: "large", Offset: 7, ProducerID: 42}},
		Histories: []report.BucketHistory{
			{Name: "<script>", Backups: 3, LastBackup: last, SameCluster: true},
		},
	}
	for node := range int32(2) {
		status.Problems = append(status.Problems, report.BucketProblem{
			Node: node + 1, What: "cannot use the bucket", Why: "<script>", Kind: report.BucketDown,
		})
	}
	c := surveytest.Start(t)
	b := uitest.Over(t, survey.ClusterFunc(
		func(ctx context.Context, node int32, req kmsg.Request) (kmsg.Response, error) {
			if asked, ok := req.(*kmsg.DescribeClusterRequest); ok && report.Asked(asked) {
				resp := kmsg.NewPtrDescribeClusterResponse()
				return resp, report.Put(resp, status)
			}
			return c.Request(ctx, node, req)
		}), backuppages.Register)
	wantText(t, b.Get(backupsPath), "Nodes 1 and 2 cannot use the bucket: <script>.",
		"2026-01-31 08:00:00.000 UTC , 1 min 30 s ago", "running 2.0 KiB uploaded", "Every 1 min",
		"Retention 1 d", "With the key abcd", "Waiting to be copied 3.0 MiB", "Longest wait 5 s",
		"large 0 7 of producer 42", "large 1.0 MiB small 1.0 KiB", "own this cluster",
		"<script> a cluster with the same id 3")
	var got struct{ Problems, Concerns []any }
	b.JSON(backupsPath, &got)
	if len(got.Problems) != 2 || len(got.Concerns) != 1 {
		t.Errorf("%+v", got)
	}
}
