package tiered

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/bucket"
	"oncelog/internal/objstore"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// The operations that a broker sends to the other brokers and to the controller.
var (
	Call   = control.Query(report.KindBucketCall)
	Change = control.Command(report.OpBucket)
)

// A call is the request of [Call]. An empty call asks for the status.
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

	Publish bool `json:"publish,omitempty"` // the present metadata in a catalog, from the director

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
	Topic   string `json:"topic,omitempty"`   // the topic that the failure names
	Damaged string `json:"damaged,omitempty"` // likewise
	Down    bool   `json:"down,omitempty"`    // the failure is the bucket's

	err error // the whole failure; only a caller on the same node receives it
}

// A remoteError is another node's failure, with the cause that the caller may act on.
type remoteError struct {
	text  string
	cause error
}

func (e remoteError) Error() string { return e.text }
func (e remoteError) Unwrap() error { return e.cause }

// Err implements control.Failer.
func (a answer) Err(node int32) error {
	if a.err != nil || a.Failure == "" {
		return a.err
	}
	e := remoteError{text: fmt.Sprintf("node %d: %s", node, a.Failure)}
	if a.Damaged != "" {
		e.cause = objstore.Missing(a.Damaged)
	} else if a.Down {
		e.cause = bucketError{errors.New(a.Failure)}
	}
	return partitionError{a.Topic, -1, e}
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

// Answer serves [Call]. It returns a failure inside the answer, where the caller finds its cause.
func (s *Service) Answer(ctx context.Context, _ *network.Request, c call) (answer, error) {
	var a answer
	if err := s.answer(ctx, &c, &a); err != nil {
		return answer{
			Failure: err.Error(), Topic: topicOf(err), Damaged: objstore.DamagedKey(err),
			Down: kindOf(err) == report.BucketDown, err: err,
		}, nil
	}
	return a, nil
}

func (s *Service) answer(ctx context.Context, c *call, a *answer) error {
	switch {
	case c.Step == 0 && !c.Request && c.Mend == nil && !c.Review &&
		c.Offsets == nil && c.Restored == nil && !c.OnDisk && !c.Publish:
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
	case c.Publish:
		if err := s.link.node.Barrier(ctx); err != nil {
			return err
		}
		return s.backups.history.update(ctx)
	case c.Request:
		a.Requested = s.backups.request(c.Full)
	case !c.Catalogs:
		return errUpgrading
	default:
		return s.copier.takeStep(ctx, c, a)
	}
	return nil
}

// A BackupRequest is the request of report.OpBackup.
type BackupRequest struct {
	Kind string `json:"name"` // empty, or a name of report.OpBackup
}

// Audit describes the request for the audit log.
func (req BackupRequest) Audit() control.Audit {
	return control.Audit{Details: []any{"kind", req.Kind}}
}

// Backup asks the director for a backup, and returns the time after which the backup begins.
func (s *Service) Backup(
	ctx context.Context, _ *network.Request, req BackupRequest,
) (time.Time, error) {
	takeOver := req.Kind == report.BackupTakeOver
	c := call{Request: true, TakeOver: takeOver, Full: takeOver || req.Kind == report.BackupFull}
	if req.Kind == report.BackupCatalog {
		c = call{Publish: true}
	}
	a, err := s.link.call(ctx, directorOf(s.link.node.Image()), c)
	if errors.Is(err, errNoBucket) {
		return time.Time{},
			handler.WithMessage(kerr.InvalidRequest, `The cluster has no bucket: run "oncelog `+
				`backup setup URL", or set %s on every node.`, urlSetting)
	}
	if err != nil {
		return time.Time{},
			handler.WithMessage(kerr.InvalidRequest, "No backup can be made: %v.", err)
	}
	return a.Requested, nil
}
