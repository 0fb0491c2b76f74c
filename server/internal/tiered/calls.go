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
	"oncelog/internal/objstore"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// A call is a request between two brokers. An empty one asks for the status.
type call struct {
	Round string        `json:"round,omitempty"`
	Step  step          `json:"step,omitempty"`
	Hold  time.Duration `json:"hold,omitempty"`
	Index int64         `json:"index,omitempty"`
	Copy  *copyOrder    `json:"copy,omitempty"`
	// Catalogs is missing from the steps of a director that runs v0.5.0.
	Catalogs bool `json:"catalogs,omitempty"`

	Request  bool `json:"request,omitempty"` // a backup, from the director
	Full     bool `json:"full,omitempty"`
	TakeOver bool `json:"takeOver,omitempty"` // only v0.5.0 tells it from Full

	Mend   []string `json:"mend,omitempty"`   // the damaged objects of tiers
	Review bool     `json:"review,omitempty"` // see Tiering.reviewFollowed
	OnDisk bool     `json:"onDisk,omitempty"` // fails if records are only in a tier

	Offsets  *groupOffsets  `json:"offsets,omitempty"`
	Restored *protocol.UUID `json:"restored,omitempty"` // asks for the complete partitions
}

// An answer has the fields for its kind of call, or a failure.
type answer struct {
	Leaderships leaderships        `json:"leaderships,omitempty"`
	Groups      int64              `json:"groups,omitempty"`
	Open        int                `json:"open,omitempty"`
	Copied      int64              `json:"copied,omitempty"`
	Done        bool               `json:"done,omitempty"`
	Changes     []bucket.LogChange `json:"changes,omitempty"`

	Restored map[int32]int32 `json:"restored,omitempty"` // the leader epoch, by partition

	Requested time.Time            `json:"requested,omitzero"`
	Status    *report.BucketStatus `json:"status,omitempty"`

	Failure string `json:"failure,omitempty"`
	Topic   string `json:"topic,omitempty"`   // that the failure names
	Damaged string `json:"damaged,omitempty"` // likewise
	Down    bool   `json:"down,omitempty"`    // the failure is the bucket's
}

// A remoteError is another node's failure, with the cause that the caller may act on.
type remoteError struct {
	text  string
	cause error
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.cause }

func (a *answer) failure(node int32) error {
	e := remoteError{text: fmt.Sprintf("node %d: %s", node, a.Failure)}
	if a.Damaged != "" {
		e.cause = objstore.Missing(a.Damaged)
	} else if a.Down {
		e.cause = bucketError{errors.New(a.Failure)}
	}
	return partitionError{a.Topic, -1, e}
}

// A caller sends a call to a broker, which may be this one.
type caller func(ctx context.Context, node int32, c *call) (*answer, error)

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

// call is a caller.
func (s *Service) call(ctx context.Context, node int32, c *call) (a *answer, err error) {
	a = new(answer)
	if node == s.link.node.NodeID {
		return a, s.answer(ctx, c, a)
	}
	req := report.Query{Kind: report.KindBucketCall}.Request()
	payload, _ := json.Marshal(c)
	report.PutPayload(&req.UnknownTags, payload)
	untyped, err := s.link.node.Peers.Request(ctx, node, req)
	if err != nil {
		return a, err
	}
	resp := untyped.(*kmsg.DescribeClusterResponse)
	if resp.ErrorCode != 0 && resp.ErrorMessage != nil {
		return a, errors.New(*resp.ErrorMessage)
	}
	err = report.Read(resp, a)
	if err == nil && a.Failure != "" {
		err = a.failure(node)
	}
	return a, err
}

// Answer serves report.KindBucketCall.
func (s *Service) Answer(ctx context.Context, r *network.Request, _ string) (any, error) {
	var c call
	if !s.link.node.IsBroker(r) {
		return nil, kerr.ClusterAuthorizationFailed
	}
	payload := report.Payload(&r.Body.(*kmsg.DescribeClusterRequest).UnknownTags)
	if err := json.Unmarshal(payload, &c); err != nil {
		return nil, handler.WithMessage(kerr.InvalidRequest, "The call is malformed: %v", err)
	}
	a := new(answer)
	if err := s.answer(ctx, &c, a); err != nil {
		return &answer{
			Failure: err.Error(), Topic: topicOf(err), Damaged: objstore.DamagedKey(err),
			Down: kindOf(err) == report.BucketDown,
		}, nil
	}
	return a, nil
}

func (s *Service) answer(ctx context.Context, c *call, a *answer) error {
	switch {
	case c.Step == 0 && !c.Request && c.Mend == nil && !c.Review &&
		c.Offsets == nil && c.Restored == nil &&
		!c.OnDisk:
		a.Status = s.nodeStatus()
	case s.link.store == nil:
		return errNoBucket
	case c.OnDisk:
		return s.Tiering.checkOnDisk()
	case c.Review:
		s.Tiering.reviewFollowed()
	case c.Mend != nil:
		s.Tiering.mend(c.Mend)
	case c.Offsets != nil:
		return commitOffsets(ctx, s.link, s.copier.coordinators, c.Offsets)
	case c.Restored != nil:
		a.Restored, _ = s.restorer.progress(*c.Restored)
	case c.Request:
		a.Requested = s.backups.request(c.Full)
	case !c.Catalogs:
		return errUpgrading
	default:
		return s.copier.takeStep(ctx, c, a)
	}
	return nil
}

// Request serves report.OpBackup.
func (s *Service) Request(ctx context.Context, name string) (any, error) {
	takeOver := name == report.BackupTakeOver
	c := &call{Request: true, TakeOver: takeOver, Full: takeOver || name == report.BackupFull}
	a, err := s.call(ctx, directorOf(s.link.node.Image()), c)
	if errors.Is(err, errNoBucket) {
		return nil, handler.WithMessage(kerr.InvalidRequest, "The cluster has no bucket: set %s "+
			"on every node, to s3://BUCKET or file:/DIRECTORY.", urlSetting)
	}
	if err != nil {
		return nil, handler.WithMessage(kerr.InvalidRequest, "No backup can be made: %v.", err)
	}
	return a.Requested, nil
}
