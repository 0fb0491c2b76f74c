package survey

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
)

// ListDeletedTopics returns the deleted topics that can still be undeleted, with their sizes and
// their expiry. It needs DESCRIBE on the cluster, and omits the topics that the user may not
// describe.
func ListDeletedTopics(ctx context.Context, c Cluster) (report.DeletedTopics, error) {
	list, err := Report[report.DeletedTopics](ctx, c, AnyNode, report.KindDeletedTopics, "")
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		err = CodeError(kerr.ClusterAuthorizationFailed.Code,
			new("the user needs DESCRIBE on the cluster"))
	case errors.Is(err, kerr.UnsupportedVersion), errors.Is(err, report.ErrUnsupported):
		err = errors.New("the broker is Apache Kafka or an earlier release of Oncelog, which " +
			"keeps no deleted topics")
	}
	return list, err
}

// UndeleteTopic brings back a deleted topic. Unless the result is Applied, it says what stands in
// the way, and the call may be repeated. It needs ALTER on the cluster.
func UndeleteTopic(
	ctx context.Context, c Cluster, req report.UndeleteRequest,
) (u report.Undeletion, err error) {
	payload, _ := json.Marshal(req) // The request has only text and flags.
	err = command(ctx, c, report.Command{Op: report.OpUndelete, Payload: payload}, &u)
	return u, err
}

// PurgeTopic makes the deletion of a topic final, and removes its files. It needs ALTER on the
// cluster.
func PurgeTopic(
	ctx context.Context, c Cluster, req report.PurgeRequest,
) (p report.Purge, err error) {
	payload, _ := json.Marshal(req) // The request has only an id.
	err = command(ctx, c, report.Command{Op: report.OpPurge, Payload: payload}, &p)
	return p, err
}

// DeleteTopicUndoably is like [DeleteTopic], and says until when the deletion can be undone.
func DeleteTopicUndoably(ctx context.Context, c Cluster, topic string) (report.Deletion, error) {
	req := &kmsg.DeleteTopicsRequest{
		Version: 5, TimeoutMillis: changeTimeoutMillis, TopicNames: []string{topic},
	}
	report.AskForDeletions(req)
	resp, err := req.RequestWith(ctx, At(c, AnyNode))
	if err != nil || len(resp.Topics) != 1 {
		return report.Deletion{}, cmp.Or(err, errIncomplete)
	}
	t := &resp.Topics[0]
	return report.DeletionOf(t), CodeError(t.ErrorCode, t.ErrorMessage)
}
