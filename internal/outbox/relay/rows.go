package relay

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/internal/kclient"
	"oncelog/internal/outbox"
	"oncelog/internal/prose"
)

const (
	idHeader = "id"
	// rowHeader names a record's row for ever. An id alone returns after a failover or a TRUNCATE.
	rowHeader = "outbox.row"
)

// record converts a row of a table. The error is a *badRow if only the row's topic is affected.
func (p *outboxProducer) record(
	ctx context.Context, table string, row outbox.Row,
) (*kgo.Record, error) {
	topic := string(row.Topic)
	bad := func(f fault, column, value string, problem error) (*kgo.Record, error) {
		return nil, &badRow{row, f, problem, column, value}
	}
	if row.Damage != nil {
		return bad(notPermitted, "", "", &outbox.UnreadableError{Err: row.Damage})
	}
	rules, err := p.Rules(ctx, topic)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return bad(missingTopic, outbox.Topic, "'TOPIC'", kclient.PlainError(err))
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return bad(notPermitted, outbox.Topic, "'TOPIC'", kclient.PlainError(err))
	case err != nil:
		return nil, err
	case topic == p.receipts:
		return bad(badContent, outbox.Topic, "'TOPIC'",
			fmt.Errorf("topic %q has the relay's receipts", topic))
	}
	r := &kgo.Record{Topic: rules.Name, Partition: -1, Key: row.Key, Value: row.Value}
	r.Timestamp = p.clock.stamp(time.Now()) // Retention would count the time that a row has waited.
	if row.Partition != nil {
		n, err := strconv.ParseUint(string(row.Partition), 10, 31)
		r.Partition = int32(n)
		if err != nil || r.Partition >= rules.Partitions {
			return bad(missingPartition, outbox.Partition, "NULL", fmt.Errorf(
				"topic %q has no partition %q, only 0 to %d", topic, row.Partition,
				rules.Partitions-1))
		}
	}
	r.Headers, err = headersOf(table, row)
	if err != nil {
		return bad(badContent, outbox.Headers, "NULL", err)
	}
	if kclient.RecordSize(r) > kclient.MaxRecordBytes {
		return bad(badContent, outbox.Value, "'VALUE'",
			fmt.Errorf("it exceeds the relay's limit of %s",
				prose.Bytes(kclient.MaxRecordBytes)))
	}
	err = rules.Check(r)
	if err != nil && r.Key == nil && rules.NeedsKey {
		return bad(badContent, outbox.Key, "'KEY'", err)
	}
	if err != nil && rules.Assumed {
		return bad(notPermitted, "", "", err)
	}
	if err != nil {
		return bad(badContent, outbox.Value, "'VALUE'", err)
	}
	return r, nil
}

// headersOf returns a row's own headers between the relay's two. An own id replaces the relay's.
func headersOf(table string, row outbox.Row) ([]kgo.RecordHeader, error) {
	own, err := parseHeaders(row.Headers)
	if err != nil {
		return nil, err
	}
	name, id := rowName(table, row)
	headers := make([]kgo.RecordHeader, 0, len(own)+2)
	if !slices.ContainsFunc(own, func(h kgo.RecordHeader) bool { return h.Key == idHeader }) {
		headers = append(headers, kgo.RecordHeader{Key: idHeader, Value: id})
	}
	headers = append(headers, own...)
	return append(headers, kgo.RecordHeader{Key: rowHeader, Value: name}), nil
}

// rowName returns TABLE:ID:CREATED, and the part of it that is the id.
func rowName(table string, row outbox.Row) (name, id []byte) {
	name = make([]byte, 0, len(table)+2*len(":-9223372036854775808"))
	name = append(name, table...)
	name = strconv.AppendInt(append(name, ':'), row.ID, 10)
	id = slices.Clip(name[len(table)+1:])
	return strconv.AppendInt(append(name, ':'), row.Created, 10), id
}

var errNoObject = errors.New("its headers are not a JSON object")

// parseHeaders returns the members of a JSON object by name, also those that repeat a name. A value
// that is not a string keeps its JSON.
func parseHeaders(object []byte) (headers []kgo.RecordHeader, err error) {
	if object == nil {
		return nil, nil
	}
	if len(object) > kclient.DefaultBatchBytes {
		return nil, fmt.Errorf("its headers have more than %d bytes", kclient.DefaultBatchBytes)
	}
	if !json.Valid(object) {
		return nil, errNoObject
	}
	members := jsontext.NewDecoder(bytes.NewBuffer(object), jsontext.AllowDuplicateNames(true),
		jsontext.AllowInvalidUTF8(true))
	first, _ := members.ReadToken() // The text is valid, so no read fails.
	if first.Kind() == 'n' {
		return nil, nil
	}
	if first.Kind() != '{' {
		return nil, errNoObject
	}
	for members.PeekKind() == '"' {
		name, _ := members.ReadToken()
		h := kgo.RecordHeader{Key: name.String()}
		switch members.PeekKind() {
		case 'n':
			_ = members.SkipValue()
		case '"':
			text, _ := members.ReadToken()
			h.Value = append([]byte{}, text.String()...)
		default:
			value, _ := members.ReadValue()
			h.Value = value.Clone()
		}
		headers = append(headers, h)
	}
	slices.SortStableFunc(headers,
		func(a, b kgo.RecordHeader) int { return strings.Compare(a.Key, b.Key) })
	return headers, nil
}

// isRejection reports whether a broker has refused records for their content or their topic.
func isRejection(err error) bool {
	return kclient.IsAny(err, kerr.TopicAuthorizationFailed, kerr.InvalidTopicException,
		kerr.InvalidRecord, kerr.InvalidTimestamp,
		kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.PolicyViolation)
}

// rejectedRow explains the rejection of a round with one row.
func rejectedRow(row outbox.Row, err error) error {
	switch {
	case errors.As(err, new(receiptError)):
		return err
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		err = fmt.Errorf("this user may not write to topic %q", row.Topic)
		return &badRow{row, notPermitted, err, outbox.Topic, "'TOPIC'"}
	case kclient.IsAny(err, kerr.PolicyViolation, kerr.InvalidTimestamp):
		return &badRow{row: row, fault: notPermitted, problem: err}
	case errors.Is(err, kerr.InvalidTopicException):
		err = fmt.Errorf("topic %q is internal", row.Topic)
		return &badRow{row, badContent, err, outbox.Topic, "'TOPIC'"}
	}
	return &badRow{row, badContent, err, outbox.Value, "'VALUE'"}
}
