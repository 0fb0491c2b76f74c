package explain

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/protocol/report"
	"oncelog/survey"
)

var (
	bucketIsAway = report.BucketProblem{
		Node: 1, What: "cannot use the bucket", Why: "mount it", Kind: report.BucketDown,
	}
	objectIsLost = report.BucketProblem{
		Node: 1, Topic: "orders", What: "finds a tier incomplete", Kind: report.BucketDamaged,
		Why: `1 object missing or corrupt; give them up with "oncelog topic trim"`,
	}
)

// tieredGroup returns a group whose member has not moved from an offset for an hour. The partition
// has 200 records, of which the first 100 are only in the bucket.
func tieredGroup(offset int64, problem report.BucketProblem) *facts {
	now := time.Now()
	p := partitionFacts{leader: 1, localStart: 100, firstRecent: 200}
	p.GroupPartition = survey.GroupPartition{
		TopicPartition: orders, Offset: offset, End: 200, LastStable: 200, Members: []string{"m"},
	}
	if offset >= 0 {
		p.Lag.Records = 200 - offset
		p.Lag.ReadCommitted = 200 - offset
		p.moved = now.Add(-time.Hour)
	}
	f := &facts{
		Options: Options{Patience: time.Minute, Program: "oncelog", Server: "a:9092"},
		subject: Group, name: "g", exists: true, now: now, history: report.Group{Now: now},
		topics: []topicFacts{{name: "orders", detailed: true}}, partitions: []partitionFacts{p},
		bucket: report.BucketStatus{TieredTopics: 1, Problems: []report.BucketProblem{problem}},
	}
	f.group.Members = []survey.Member{{ID: "m"}}
	f.group.Progress = new(survey.Progress)
	return f
}

func (f *facts) fetchingAt(offset int64) *facts {
	f.own = []*report.Client{{Open: 1, Partitions: []report.PartitionUse{
		{Topic: "orders", Offset: offset, Last: f.now},
	}}}
	return f
}

func (f *facts) probedWith(refusal *survey.TierError) *facts {
	f.partitions[0].probed = true
	f.partitions[0].refusal = refusal
	return f
}

func (f *facts) asTopic() *facts {
	f.subject = Topic
	f.name = "orders"
	f.group = survey.Group{}
	return f
}

func TestBucketIsBlamedOnlyForTheRecordsThatItHoldsBack(t *testing.T) {
	elsewhere := bucketIsAway
	elsewhere.Node = 2
	otherTopic := objectIsLost
	otherTopic.Topic = "other"
	refusal := &survey.TierError{Node: 1, Damaged: true, Err: kerr.KafkaStorageError}
	for name, c := range map[string]struct {
		facts   *facts
		verdict Severity
		codes   string
	}{
		"tiered offset": {tieredGroup(10, bucketIsAway), Standstill, "bucket-down"},
		"new group":     {tieredGroup(-1, bucketIsAway).fetchingAt(0), Standstill, "bucket-down"},
		"lost object":   {tieredGroup(10, objectIsLost), Standstill, "bucket-damaged"},
		"unreported damage": {
			tieredGroup(10, otherTopic).probedWith(refusal), Standstill, "bucket-damaged",
		},
		"local offset": {tieredGroup(100, bucketIsAway), Standstill, "not-fetching bucket-down"},
		"read past the tier": {
			tieredGroup(10, bucketIsAway).fetchingAt(150), Standstill, "not-committing bucket-down",
		},
		"damage at other offsets": {
			tieredGroup(10, objectIsLost).probedWith(nil), Standstill, "not-fetching",
		},
		"another node":  {tieredGroup(10, elsewhere), Standstill, "not-fetching"},
		"caught up":     {tieredGroup(200, bucketIsAway), Healthy, "bucket-down"},
		"topic":         {tieredGroup(-1, bucketIsAway).asTopic(), Warning, "bucket-down"},
		"damaged topic": {tieredGroup(-1, objectIsLost).asTopic(), Warning, "bucket-damaged"},
	} {
		e := c.facts.judge()
		var codes []string
		for _, x := range e.Findings {
			codes = append(codes, x.Code)
		}
		var out strings.Builder
		e.Print(&out)
		has := func(text string) bool { return strings.Contains(out.String(), text) }
		misleads := strings.HasPrefix(c.codes, "bucket") && c.verdict != Healthy &&
			slices.ContainsFunc([]string{"skip", "trim", "groups move", "no lag"}, has)
		if e.Verdict != c.verdict || strings.Join(codes, " ") != c.codes || misleads {
			t.Errorf("%s: %s for %v, want %s for %s:\n%s",
				name, e.Verdict, codes, c.verdict, c.codes, &out)
		}
	}
}
