package main

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"oncelog/cluster"
	"oncelog/internal/bucket"
)

func TestRestoreNeedsConsentToPassOverAHistory(t *testing.T) {
	point := time.Unix(1000, 0)
	check := func(pd *podNode, own []listedBackup) string {
		r := &bucket.Restored{History: "old", Point: point}
		if err := pd.checkHistories(own, r, "s3://own"); err != nil {
			return err.Error()
		}
		return fmt.Sprint(pd.checkRestored(r))
	}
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
		"as recent":    {backup("old", 0), &podNode{}, "add old to restore.despite"},
		"accepted": {
			backup("new", time.Hour), &podNode{despite: "new", acceptsLogins: true}, "<nil>",
		},
	} {
		c.pod.restoreArgs = []string{"s3://other"}
		got := check(c.pod, c.own)
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
	own := &podNode{restoreArgs: []string{"s3://own"}, despite: "new"}
	if got := check(own, backup("old", 0)); got != "<nil>" {
		t.Errorf("the only history of the pod's own bucket: %s", got)
	}
	both := append(backup("old", 0), backup("new", time.Hour)...)
	got := check(own, both)
	if !strings.Contains(got, "acceptOldLogins") {
		t.Errorf("a successor in the pod's own bucket: %s", got)
	}
}

func TestRestoreFlagsCarryNoSettings(t *testing.T) {
	for _, flag := range []string{"--set=log.retention.ms=-1", "-override", "--config=/x"} {
		pd := &podNode{restoreArgs: []string{"s3://own", "--topic-set=retention.ms=-1", flag}}
		name, _, _ := strings.Cut(flag, "=")
		if got := fmt.Sprint(pd.restore(t.Context(), nil, "")); !strings.Contains(got, name+",") {
			t.Errorf("%s: %s", flag, got)
		}
	}
}

func TestRestoreRefusesAnAuthorizerBeforeItsDownload(t *testing.T) {
	pd := &podNode{source: source{Set: []string{
		"log.dirs=" + t.TempDir(),
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	}}}
	n, err := pd.source.load(nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(pd.restore(t.Context(), n, "")); !strings.Contains(got, "authorizer") {
		t.Error(got)
	}
}

func TestRefusalNamesAllThatARestoreRevives(t *testing.T) {
	got := fmt.Sprint(new(podNode).checkRestored(&bucket.Restored{
		Revived: []string{"alice"}, RevivedTokens: []string{"t1"},
		RevivedRights: []string{"User:bob"}, LoginsUnknown: true, OtherAdmin: true,
	}))
	for _, want := range []string{"alice", "t1", "bob", "admin", "a later history"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not in: %s", want, got)
		}
	}
}

func TestTokenHasEndedIfItsExpiryWasBroughtForward(t *testing.T) {
	backup := &cluster.DelegationToken{ExpiryMillis: 5}
	for last, want := range map[*cluster.DelegationToken]bool{
		nil: true, {ExpiryMillis: 4}: true, {ExpiryMillis: 5}: false, {ExpiryMillis: 6}: false,
	} {
		if got := endsEarlier(last, backup); got != want {
			t.Errorf("%v: got %t", last, got)
		}
	}
}

func TestBucketWithoutCatalogsCannotTellWhichLoginsHaveEnded(t *testing.T) {
	if !new(restoredSecurity).missesLaterStates(savedState{}, nil) {
		t.Error("it is taken to know")
	}
}

func TestConsentsForARestoreEnd(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	for lastDay, want := range map[string]bool{"2027-01-09": true, "2027-01-08": false, "": false} {
		var pd podNode
		fs := flag.NewFlagSet("pod", flag.ContinueOnError)
		end := pd.defineConsents(fs)
		err := fs.Parse(
			[]string{"--accept-old-logins", "--accept-expiry", "--accept-until=" + lastDay})
		end(now)
		got := [...]bool{pd.acceptsLogins, pd.acceptsExpiry}
		if err != nil || got != [...]bool{want, want} {
			t.Errorf("until %q: got %v and %v, want %t", lastDay, got, err, want)
		}
	}
}
