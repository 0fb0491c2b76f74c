package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

// idHeader has the id of a record's row, by which a consumer can recognize a row that the database
// has brought back in a failover.
const idHeader = "id"

// record converts a row. The error is a *badRow if the row is at fault.
func (p *outboxProducer) record(ctx context.Context, row outbox.Row) (*kgo.Record, error) {
	topic := string(row.Topic)
	bad := func(column, value string, problem error) (*kgo.Record, error) {
		return nil, &badRow{row.ID, problem, column, value}
	}
	rules, err := p.Rules(ctx, topic)
	switch {
	case kclient.IsAny(err, kerr.UnknownTopicOrPartition, kerr.TopicAuthorizationFailed):
		return bad(outbox.Topic, "'TOPIC'", kclient.PlainError(err))
	case err != nil:
		return nil, err
	case topic == p.receipts:
		return bad(outbox.Topic, "'TOPIC'", fmt.Errorf("topic %q has the relay's receipts", topic))
	}
	r := &kgo.Record{Topic: rules.Name, Partition: -1, Key: row.Key, Value: row.Value}
	r.Timestamp = time.Now() // retention would count the time that the row has waited
	if row.Partition != nil {
		n, err := strconv.ParseUint(string(row.Partition), 10, 31)
		r.Partition = int32(n)
		if err != nil || r.Partition >= rules.Partitions {
			return bad(outbox.Partition, "NULL", fmt.Errorf(
				"topic %q has no partition %q, only 0 to %d", topic, row.Partition,
				rules.Partitions-1))
		}
	}
	r.Headers, err = headersOf(row)
	if err != nil {
		return bad(outbox.Headers, "NULL", err)
	}
	if kclient.RecordSize(r) > kclient.MaxRecordBytes {
		return bad(outbox.Value, "'VALUE'", fmt.Errorf("it exceeds the relay's limit of %s",
			prose.Bytes(kclient.MaxRecordBytes)))
	}
	err = rules.Check(r)
	if err != nil && r.Key == nil && rules.NeedsKey {
		return bad(outbox.Key, "'KEY'", err)
	}
	if err != nil {
		return bad(outbox.Value, "'VALUE'", err)
	}
	return r, nil
}

// headersOf returns the headers by name. A value that is not a string keeps its JSON.
func headersOf(row outbox.Row) (headers []kgo.RecordHeader, err error) {
	var fields map[string]json.RawMessage
	switch {
	case len(row.Headers) > kclient.DefaultBatchBytes:
		return nil, fmt.Errorf("its headers have more than %d bytes", kclient.DefaultBatchBytes)
	case row.Headers != nil && json.Unmarshal(row.Headers, &fields) != nil:
		return nil, errors.New("its headers are not a JSON object")
	case fields[idHeader] == nil:
		headers = []kgo.RecordHeader{{Key: idHeader, Value: strconv.AppendInt(nil, row.ID, 10)}}
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		h := kgo.RecordHeader{Key: name, Value: fields[name]}
		text := ""
		if string(h.Value) == "null" {
			h.Value = nil
		} else if json.Unmarshal(h.Value, &text) == nil {
			h.Value = []byte(text)
		}
		headers = append(headers, h)
	}
	return headers, nil
}

// isRejection reports whether a broker has refused records for their content or their topic.
func isRejection(err error) bool {
	return kclient.IsAny(err, kerr.TopicAuthorizationFailed, kerr.InvalidTopicException,
		kerr.InvalidRecord,
		kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.PolicyViolation)
}

func rejectedRow(row outbox.Row, err error) *badRow {
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		err = fmt.Errorf("this user may not write to topic %q", row.Topic)
	case errors.Is(err, kerr.InvalidTopicException):
		err = fmt.Errorf("topic %q is internal", row.Topic)
	default:
		return &badRow{row.ID, err, outbox.Value, "'VALUE'"}
	}
	return &badRow{row.ID, err, outbox.Topic, "'TOPIC'"}
}
