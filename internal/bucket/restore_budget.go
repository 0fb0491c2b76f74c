package bucket

import (
	"fmt"
	"path/filepath"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/prose"
)

// checkBudget refuses a restore whose records the node's disk budget would delete. The budget of
// the old cluster was for each of its nodes, and this node gets the records of all.
func (r *restorer) checkBudget(broker *config.Broker) error {
	const (
		setting       = "log.disk.budget"
		deletingShare = 0.9
	)
	budget, _ := config.ParseDiskBudget(broker.String(setting)) // The settings are checked.
	exposed := false
	used := map[string]int64{}
	for _, l := range r.logs {
		cfg := r.configs[l.Topic]
		exposed = exposed || l.Bytes > 0 && !cluster.IsInternal(r.snapshot.Topics[l.Topic].Name) &&
			!cfg.Tiered && cfg.CleanupDelete && !cfg.DiskBudgetExempt && cfg.RetentionMs >= 0
		used[r.places[l.LogID]] += l.Bytes
		if r.shared[l.LogID] {
			used[r.places[l.LogID]] -= l.TieredBytes
		}
	}
	exceeds := budget.Bytes > 0 &&
		float64(r.result.Downloaded) > deletingShare*float64(budget.Bytes)
	for dir, bytes := range used {
		limit := float64(r.diskSize(dir)) * budget.Percent / 100
		exceeds = exceeds || limit > 0 && float64(bytes) > deletingShare*limit
	}
	if !exceeds || !exposed {
		return nil
	}
	return fmt.Errorf("the node would get %s, and its %s=%s would delete a part of that: pass "+
		"--topic-set disk.budget.exempt=true, and unset that once the budget is higher or other "+
		"nodes have joined", prose.Bytes(r.result.Downloaded), setting, broker.String(setting))
}

// diskSize returns the size of the disk that has or will have a directory, or 0.
func (r *restorer) diskSize(dir string) int64 {
	for {
		total, _, err := r.FS.Usage(dir)
		if err == nil || dir == filepath.Dir(dir) {
			return total
		}
		dir = filepath.Dir(dir)
	}
}
