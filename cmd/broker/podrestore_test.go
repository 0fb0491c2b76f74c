package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"oncelog/internal/bucket"
)

func TestRestoreFromAnotherBucketRespectsThePodsOwn(t *testing.T) {
	point := time.Unix(1000, 0)
	restored := &bucket.Restored{History: "old", Point: point}
	backup := func(history string, after time.Duration) []listedBackup {
		b := listedBackup{History: history}
		b.Time = point.Add(after)
		return []listedBackup{b}
	}
	for name, c := range map[string]struct {
		own  []listedBackup
		pod  *podNode
		want string
	}{
		"empty":        {nil, &podNode{}, "<nil>"},
		"a successor":  {backup("new", time.Hour), &podNode{}, "add new to restore.despite"},
		"given up":     {backup("new", time.Hour), &podNode{despite: "new"}, "acceptOldLogins"},
		"the original": {backup("old", time.Hour), &podNode{}, "add old to restore.despite"},
		"as recent":    {backup("old", 0), &podNode{}, "acceptOldLogins"},
		"accepted": {
			backup("new", time.Hour), &podNode{despite: "new", acceptsLogins: true}, "<nil>",
		},
	} {
		got := fmt.Sprint(c.pod.checkOwnBucket(c.own, restored))
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}
