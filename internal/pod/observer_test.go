package pod

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"oncelog/internal/kubernetes"
)

// TestOneMissingNameStopsNoPod has a pod that cannot ask Kubernetes, as it has no token.
func TestOneMissingNameStopsNoPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answer error
		o := &Observer{
			API:    &kubernetes.Client{Dir: t.TempDir()},
			Lookup: func(context.Context, string) ([]string, error) { return nil, answer },
		}
		missing := &net.DNSError{IsNotFound: true}
		for i, step := range []struct {
			answer error
			want   Action
		}{{nil, Wait}, {missing, Wait}, {nil, Wait}, {missing, Wait}, {missing, Stop}} {
			answer = step.answer
			_ = o.Refresh(t.Context())
			f := Facts{Now: time.Now(), Release: o.Last()}
			f.Current = f.Release.Known
			if got, why := Decide(f); got != step.want {
				t.Errorf("step %d: got %d (%s), want %d", i, got, why, step.want)
			}
			time.Sleep(replaceTime)
		}
	})
}

func TestConsentEndsWithItsDay(t *testing.T) {
	end := time.Date(2027, 1, 9, 0, 0, 0, 0, time.UTC)
	if !Lasts("2027-01-08", end.Add(-time.Second)) || Lasts("2027-01-08", end) || Lasts("", end) {
		t.Error("a consent does not last exactly to the end of its day")
	}
}
