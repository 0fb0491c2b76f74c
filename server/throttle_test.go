package server

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// withQuota runs f in a bubble. Both clients have the quota, and topic t has two partitions.
func withQuota(t *testing.T, key string, limit float64, f func(t *testing.T, c, other *client)) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t)
		c := dial(t, s)
		c.createTopic("t", 2)
		equal(t, key, c.setQuota(1, "user=ANONYMOUS", key, limit), "0 null")
		f(t, c, dial(t, s))
	})
}

// muted returns the milliseconds until the broker serves another request.
func (c *client) muted() int32 {
	start := time.Now()
	do(c, kmsg.NewPtrApiVersionsRequest())
	return int32(time.Since(start).Milliseconds())
}

// Kafka 4.4 throttles the first request for as long.
func TestProduceQuota(t *testing.T) {
	withQuota(t, "producer_byte_rate", 1000, func(t *testing.T, c, other *client) {
		req := produceRequest(7, "t", 0, 1, batch(t, 1, 11998)) // 12,116 bytes with its header
		resp := do(c, req)
		equal(t, "response", formatProduce(resp), "t-0 0@0")
		equal(t, "throttle", fmt.Sprint(resp.ThrottleMillis, other.muted(), c.muted()),
			"2116 0 2116")

		time.Sleep(time.Minute)
		c.send(produceRequest(7, "t", 0, 0, batch(t, 1, 11998)))
		equal(t, "acks=0", fmt.Sprint(c.muted()), "2116")

		c.setQuota(1, "user=ANONYMOUS", "producer_byte_rate", math.NaN())
		equal(t, "removed", fmt.Sprint(do(c, req).ThrottleMillis), "0")
	})
}

// The producer ignores throttle times and offers ten times its quota.
func TestProducerGetsItsQuota(t *testing.T) {
	withQuota(t, "producer_byte_rate", 10000, func(t *testing.T, c, _ *client) {
		req := produceRequest(7, "t", 0, 1, batch(t, 1, 4884)) // 5000 bytes
		meanOver := func(d time.Duration) float64 {
			start := time.Now()
			sent := 0.0
			for ; time.Since(start) < d; sent += 5000 {
				do(c, req)
				time.Sleep(50 * time.Millisecond)
			}
			return sent / time.Since(start).Seconds()
		}
		if mean := meanOver(5 * time.Minute); mean < 9500 || mean > 10500 {
			t.Errorf("%.0f bytes/s", mean)
		}
	})
}

func TestFetchQuota(t *testing.T) {
	withQuota(t, "consumer_byte_rate", 1000, func(t *testing.T, c, other *client) {
		step := func(what string, id, epoch int32, req *kmsg.FetchRequest, want string) int32 {
			t.Helper()
			resp := sessionStep(c, id, epoch, req)
			equal(t, what, fmt.Sprintf("[%s] session=%v throttle=%d muted=%d", formatFetch(resp),
				resp.SessionID != 0, resp.ThrottleMillis, c.muted()), want)
			return resp.SessionID
		}
		c.produce("t", 0, batch(t, 1, 5925))
		c.produce("t", 1, batch(t, 1, 5925))
		id := step("cut to the burst", 0, 0, fetchRequest(12, "t", 0, 0, 1),
			"[t-0 0:6000, t-1 0:0] session=true throttle=0 muted=0")
		step("incremental", id, 1, fetchRequest(12, "t", 1, 0),
			"[] session=true throttle=2153 muted=2153")
		step("new session", 0, 0, fetchRequest(12, "t", 0, 0),
			"[] session=false throttle=2000 muted=2000")
		time.Sleep(7 * time.Second)
		step("nothing was lost or counted", id, 2, fetchRequest(12, "t", 0),
			"[t-1 0:6000] session=true throttle=0 muted=0")

		time.Sleep(time.Minute)
		poll := fetchRequest(12, "t", 1, 1)
		poll.MaxWaitMillis = 5000
		time.AfterFunc(time.Second, func() { other.produce("t", 1, batch(t, 1, 29923)) })
		step("long poll for a batch beyond the burst", id, 3, poll,
			"[t-1 0:30000] session=true throttle=30059 muted=30059")
	})
}

func TestMutationQuota(t *testing.T) {
	withQuota(t, "controller_mutation_rate", 0.25, func(t *testing.T, c, other *client) {
		create := func(version int16, names ...string) string {
			req := kmsg.NewPtrCreateTopicsRequest()
			req.Version = version
			req.ValidateOnly = true
			for _, name := range names {
				req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{
					Topic: name, NumPartitions: 3, ReplicationFactor: 1,
				})
			}
			resp := do(c, req)
			codes := []codeName(nil)
			for _, topic := range resp.Topics {
				codes = append(codes, codeName(topic.ErrorCode))
			}
			return fmt.Sprint(codes, resp.ThrottleMillis, c.muted())
		}
		equal(t, "strict", create(6, "a", "b", "t"),
			"[0 THROTTLING_QUOTA_EXCEEDED TOPIC_ALREADY_EXISTS] 1000 1000")
		equal(t, "permissive", create(5, "a", "b"), "[0 0] 24000 24000")
		equal(t, "overdraft", create(7, "a"), "[0] 0 0")

		lookup := &kmsg.MetadataRequest{
			Version: 9, AllowAutoTopicCreation: true,
			Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}},
		}
		autoCreate := func() string {
			do(c, lookup)
			synctest.Wait()
			defer synctest.Wait()
			return codeNames(do(c, lookup).Topics[0].ErrorCode)
		}
		equal(t, "automatic creation", autoCreate(), "UNKNOWN_TOPIC_OR_PARTITION")
		grown := do(c, &kmsg.CreatePartitionsRequest{
			Version: 3, TimeoutMillis: 1000,
			Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 3}},
		})
		equal(t, "grow", fmt.Sprint(codeName(grown.Topics[0].ErrorCode), grown.ThrottleMillis),
			"THROTTLING_QUOTA_EXCEEDED 12000")
		gone := do(other, &kmsg.DeleteTopicsRequest{
			Version: 5, TimeoutMillis: 1000, TopicNames: []string{"t"},
		})
		equal(t, "delete", fmt.Sprint(codeName(gone.Topics[0].ErrorCode), gone.ThrottleMillis),
			"THROTTLING_QUOTA_EXCEEDED 12000")
		equal(t, "automatic creation after the pause", autoCreate(), "0")
	})
}
