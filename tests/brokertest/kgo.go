package brokertest

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ExactCommits returns an option that each transactional test client needs.
//
// franz-go 1.22 sends the first records of a topic before it stores the topic's partitions. If they
// are acknowledged in between, EndTransaction finds no partition, does not commit, and returns nil.
// With the option, a topic's first promise waits for the end of that metadata update.
func ExactCommits() kgo.Opt { return kgo.WithHooks(new(settler)) }

type settler struct {
	client *kgo.Client
	topics sync.Map
}

func (s *settler) OnNewClient(c *kgo.Client) { s.client = c }

func (s *settler) OnProduceRecordUnbuffered(r *kgo.Record, err error) {
	if err != nil || !r.Attrs.IsTransactional() {
		return
	}
	if _, settled := s.topics.LoadOrStore(r.Topic, true); !settled {
		s.client.PurgeTopicsFromProducing("") // runs between two metadata updates
	}
}
