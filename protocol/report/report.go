package report

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const tag = 100

const (
	// MaxQueryBytes bounds an encoded query. It has room for Kafka's longest string as the name.
	MaxQueryBytes = 48 << 10
	// MaxAnswerBytes bounds an encoded answer.
	MaxAnswerBytes = 32 << 20
)

// ErrUnsupported means that a response holds no report.
var ErrUnsupported = errors.New(
	"the broker does not support reports: it is Apache Kafka or an earlier release of Oncelog")

// A Kind names a report and determines the type of its answer.
type Kind string

// A Query requests one report. The meaning of Name depends on the kind.
type Query struct {
	Kind Kind
	Name string
}

// wireQuery has the name as bytes, because JSON's strings cannot hold invalid UTF-8.
type wireQuery struct {
	Kind Kind   `json:"kind"`
	Name []byte `json:"name,omitempty"`
}

// Request returns the request for q, with its version set.
func (q Query) Request() *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	data, _ := json.Marshal(wireQuery{q.Kind, []byte(q.Name)}) // cannot fail
	req.UnknownTags.Set(tag, data)
	return req
}

// Asked reports whether req is the request for a report.
func Asked(req *kmsg.DescribeClusterRequest) bool {
	_, ok := field(&req.UnknownTags, tag)
	return ok
}

// QueryOf returns the query of a request for a report.
func QueryOf(req *kmsg.DescribeClusterRequest) (Query, error) {
	data, _ := field(&req.UnknownTags, tag)
	if len(data) > MaxQueryBytes {
		return Query{}, fmt.Errorf("the query has %d bytes, the limit is %d",
			len(data), MaxQueryBytes)
	}
	var q wireQuery
	if err := json.Unmarshal(data, &q); err != nil {
		return Query{}, fmt.Errorf("malformed query: %w", err)
	}
	return Query{q.Kind, string(q.Name)}, nil
}

// Put adds an answer to resp.
func Put(resp *kmsg.DescribeClusterResponse, answer any) error {
	data, err := json.Marshal(answer)
	if err != nil {
		return err
	}
	if len(data) > MaxAnswerBytes {
		return fmt.Errorf("the report has %d bytes, the limit is %d", len(data), MaxAnswerBytes)
	}
	resp.UnknownTags.Set(tag, data)
	return nil
}

// Read decodes the answer of a response without an error code into the value that answer points to.
func Read(resp *kmsg.DescribeClusterResponse, answer any) error {
	data, ok := field(&resp.UnknownTags, tag)
	if !ok {
		return ErrUnsupported
	}
	if len(data) > MaxAnswerBytes {
		return fmt.Errorf("the report has %d bytes, the limit is %d", len(data), MaxAnswerBytes)
	}
	if err := json.Unmarshal(data, answer); err != nil {
		return fmt.Errorf("malformed report: %w", err)
	}
	return nil
}

const payloadTag = 102

// PutPayload adds the argument of a query or a command that only nodes send. It may be larger than
// MaxQueryBytes.
func PutPayload(tags *kmsg.Tags, payload []byte) { tags.Set(payloadTag, payload) }

// Payload returns what PutPayload has added, or nil.
func Payload(tags *kmsg.Tags) []byte {
	payload, _ := field(tags, payloadTag)
	return payload
}

func field(tags *kmsg.Tags, tag uint32) (value []byte, ok bool) {
	tags.Each(func(key uint32, b []byte) {
		if key == tag {
			value = b
			ok = true
		}
	})
	return value, ok
}
