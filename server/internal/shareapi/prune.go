package shareapi

import (
	"log/slog"

	"oncelog/partition"
)

// PruneState deletes the records of p below offset. It syncs first, so that a power loss
// cannot lose the snapshots after the records that they replace are deleted.
func PruneState(p *partition.Partition, offset int64, log *slog.Logger) {
	if p == nil || offset <= p.Offsets().Start {
		return
	}
	err := p.Sync()
	if err == nil {
		_, err = p.DeleteRecords(offset)
	}
	if err != nil {
		log.Warn("share state was not pruned", "partition", p.Index(), "error", err)
	}
}
