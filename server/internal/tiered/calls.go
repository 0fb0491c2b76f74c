package tiered

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/bucket"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// A call is a request between two brokers. Without a step or a request it asks for the status.
type call struct {
	Round string        `json:"round,omitempty"`
	Step  step          `json:"step,omitempty"`
	Hold  time.Duration `json:"hold,omitempty"`
	Full  bool          `json:"full,omitempty"`

	Request  bool `json:"request,omitempty"` // a point, from the director
	TakeOver bool `json:"takeOver,omitempty"`
}

// An answer has the fields for its kind of call, or a failure.
type answer struct {
	Led    []leadership `json:"led,omitempty"`
	Groups int64        `json:"groups,omitempty"`
	Open   int          `json:"open,omitempty"`
	Copied int64        `json:"copied,omitempty"`
	Done   bool         `json:"done,omitempty"`
	Logs   []bucket.Log `json:"logs,omitempty"`

	Requested time.Time            `json:"requested,omitzero"`
	Status    *report.BucketStatus `json:"status,omitempty"`

	Failure string `json:"failure,omitempty"`
	Topic   string `json:"topic,omitempty"` // that the failure names
}

// A partitionError concerns one partition.
type partitionError struct {
	topic string
	index int32 // negative if err names it
	err   error
}

func (e partitionError) Unwrap() error { return e.err }

func (e partitionError) Error() string {
	if e.index < 0 {
		return e.err.Error()
	}
	return fmt.Sprintf("%s-%d: %v", e.topic, e.index, e.err)
}

func inPartition(p *partition.Partition, err error) error {
	if err == nil {
		return nil
	}
	return partitionError{p.Topic(), p.Index(), err}
}

func topicOf(err error) string {
	e, _ := errors.AsType[partitionError](err)
	return e.topic
}

// call sends c to a broker, which may be this one.
func (s *Service) call(ctx context.Context, node int32, c *call) (a *answer, err error) {
	a = new(answer)
	if node == s.NodeID {
		return a, s.answer(ctx, c, a)
	}
	req := report.Query{Kind: report.KindBucketCall}.Request()
	payload, _ := json.Marshal(c)
	report.PutPayload(&req.UnknownTags, payload)
	untyped, err := s.Peers.Request(ctx, node, req)
	if err != nil {
		return a, err
	}
	resp := untyped.(*kmsg.DescribeClusterResponse)
	if resp.ErrorCode != 0 && resp.ErrorMessage != nil {
		return a, errors.New(*resp.ErrorMessage)
	}
	err = report.Read(resp, a)
	if err == nil && a.Failure != "" {
		err = partitionError{a.Topic, -1, fmt.Errorf("node %d: %s", node, a.Failure)}
	}
	return a, err
}

// Answer serves report.KindBucketCall.
func (s *Service) Answer(ctx context.Context, r *network.Request, _ string) (any, error) {
	var c call
	if !s.IsBroker(r) {
		return nil, kerr.ClusterAuthorizationFailed
	}
	payload := report.Payload(&r.Body.(*kmsg.DescribeClusterRequest).UnknownTags)
	if err := json.Unmarshal(payload, &c); err != nil {
		return nil, handler.WithMessage(kerr.InvalidRequest, "The call is malformed: %v", err)
	}
	a := new(answer)
	if err := s.answer(ctx, &c, a); err != nil {
		return &answer{Failure: err.Error(), Topic: topicOf(err)}, nil
	}
	return a, nil
}

func (s *Service) answer(ctx context.Context, c *call, a *answer) error {
	switch {
	case c.Step == 0 && !c.Request:
		a.Status = s.nodeStatus()
		return nil
	case s.store == nil:
		return errNoBucket
	case c.Step != 0:
		return s.takeStep(ctx, c, a)
	case c.TakeOver:
		if err := s.takeOver(ctx); err != nil {
			return err
		}
	}
	a.Requested = s.director.request(c.Full)
	return nil
}

// Request serves report.OpBackup.
func (s *Service) Request(ctx context.Context, name string) (any, error) {
	takeOver := name == report.BackupTakeOver
	c := &call{Request: true, TakeOver: takeOver, Full: takeOver || name == report.BackupFull}
	a, err := s.call(ctx, directorOf(s.Image()), c)
	if errors.Is(err, errNoBucket) {
		return nil, handler.WithMessage(kerr.InvalidRequest, "The cluster has no bucket: set %s "+
			"on every node, to s3://BUCKET or file:/DIRECTORY.", urlSetting)
	}
	if err != nil {
		return nil, handler.WithMessage(kerr.InvalidRequest, "No point can be made: %v.", err)
	}
	return a.Requested, nil
}
