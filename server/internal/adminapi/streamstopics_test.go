package adminapi

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCreationsFitOneRequest(t *testing.T) {
	var c creations
	var topics []kmsg.CreateTopicsRequestTopic
	for _, name := range strings.Fields("a b c") {
		topics = append(topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 4000})
	}
	for _, want := range []int{2, 1, 0} {
		if due, _ := c.begin(topics); len(due) != want {
			t.Errorf("%d topics are due, want %d", len(due), want)
		}
	}
}
