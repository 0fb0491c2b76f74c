package produce

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
)

func TestARejectionSaysWhetherLaterLinesWereWritten(t *testing.T) {
	w := &topicWriter{records: &kclient.RecordClient{Lifetime: t.Context()}, cancel: func(error) {}}
	for _, step := range []struct {
		line int
		err  error
		want string
	}{
		{2, kerr.InvalidRecord, "line 2 has failed: "},
		{1, nil, "line 2 has failed: "},
		{5, nil, "line 2 has failed, but some lines up to line 5 were written: "},
	} {
		w.pending.Add(1)
		w.settle(&kgo.Record{Context: &sentRecord{line: step.line, rules: &kclient.TopicRules{}}},
			step.err)
		if err := w.rejection(); !strings.Contains(err.Error(), step.want) {
			t.Errorf("after line %d: %v", step.line, err)
		}
	}
}
