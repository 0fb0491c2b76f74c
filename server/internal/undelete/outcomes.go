package undelete

import (
	"context"

	"oncelog/cluster"
	"oncelog/controlmarkers"
	"oncelog/network"
	"oncelog/server/internal/control"
	"oncelog/txncoordinator"
)

// KeepOutcome implements txncoordinator.SenderOptions.KeepOutcome.
func (s *Service) KeepOutcome(
	shard int32, m *txncoordinator.Markers, partitions txncoordinator.Partitions,
) func(context.Context) error {
	im := s.node.Image()
	if im.NumDeletedTopics() == 0 {
		return nil
	}
	outcome := cluster.Outcome{
		ProducerID: m.Producer.ID, ProducerEpoch: m.Producer.Epoch, Commit: m.Commit,
		Bumped:      m.TransactionVersion >= controlmarkers.TransactionV2,
		Overtakable: m.MayBeOvertaken(),
	}
	var reports []cluster.OutcomeReport
	for _, listed := range partitions {
		for _, t := range im.DeletedNamed(listed.Name) {
			if m.MetadataIndex < t.Index && t.Needs(outcome) {
				reports = append(reports, cluster.OutcomeReport{
					TopicID: t.ID, Index: t.Index, Outcome: outcome,
					Shard: shard, CoordinatorEpoch: m.CoordinatorEpoch,
				})
			}
		}
	}
	if reports == nil {
		return nil
	}
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, s.node.RequestTimeout())
		defer cancel()
		for _, r := range reports {
			_, err := control.ToController[control.None](ctx, s.opts.Control, RecordOutcome, r)
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// RecordOutcome serves the operation [RecordOutcome] on the controller.
func (s *Service) RecordOutcome(
	ctx context.Context, _ *network.Request, r cluster.OutcomeReport,
) (control.None, error) {
	return control.None{}, s.node.Metadata.Load().RecordOutcome(ctx, r)
}
