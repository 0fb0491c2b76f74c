// Package budget keeps the logs of a node within log.disk.budget. [Decide] is the pure planner for
// one disk. A [Keeper] measures the disks, carries out the plans and admits appends. Its report
// comes from the same planner.
//
// # The rule
//
// Usage is the size of the .log files on a disk. The limit is the disk's part of the budget, or the
// room that other files leave above a reserve of free space if that is less.
//
//	 80%  expired segments are deleted immediately, and compaction starts early
//	 90%  the largest deletable topic loses its oldest segment, until usage is back at 90%
//	 95%  producers are throttled
//	100%  producers are refused
//
// Deleted topics that can be undeleted go before all that; see [Keeper.Crowded].
//
// # Invariants
//
//   - Before its retention ends, a segment is deleted only if it is the first of its log, ends by
//     the last stable offset, is older than the minimum age, and its topic is not kept. The
//     partition checks the position, the offset and the settings again under its lock.
//   - A segment of a tiered topic is deleted only if it is copied, and then before all others.
//   - A segment that cannot be deleted yet counts as freed, so producers are throttled and smaller
//     topics keep their data.
//   - Other files cause deletions only after they have held their space for a minute, and never
//     lower the target below half of its value.
//   - Internal topics are never deleted from, rolled, throttled, refused or paused.
//   - Admission counts appended bytes against the last plan, so a late pass cannot fill the disk.
//
// # Concurrency
//
// A pass runs on a goroutine that ends with it, one at a time. It starts after a number of appended
// bytes, and by a timer while there are appends or usage is above the target. Admission reads an
// immutable result of the last pass. Keeper.mu is a leaf, which appends acquire under their
// partition's lock.
//
// # Source files
//
// plan.go is the planner, and limits.go has its thresholds. keeper.go and measure.go run passes.
// admission.go throttles and refuses appends.
package budget
