package kclient

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/survey"
)

// The timeout counts only while records wait, and not from their timestamps.
func TestAStalledProducerIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewInProcess(survey.ClusterFunc(
			func(context.Context, int32, kmsg.Request) (kmsg.Response, error) {
				return nil, errors.New("away")
			}), "test")
		defer c.ClosePipes()
		k, err := c.OpenRecords(kgo.RecordDeliveryTimeout(0))
		if err != nil {
			t.Fatal(err)
		}
		defer k.Shutdown()
		start := time.Now()
		acknowledged := new(atomic.Int64)
		time.AfterFunc(time.Minute, func() {
			k.Produce(k.Lifetime, &kgo.Record{Topic: "t", Timestamp: time.UnixMilli(1)}, nil)
		})
		time.AfterFunc(80*time.Second, func() { acknowledged.Add(1) })
		k.StopWhenStalled(30*time.Second, acknowledged)
		took := time.Since(start)
		cause := context.Cause(k.Lifetime)
		if took < 110*time.Second || took > 112*time.Second ||
			!strings.Contains(cause.Error(), "Timed out") {
			t.Errorf("after %v: %v", took, cause)
		}
	})
}
