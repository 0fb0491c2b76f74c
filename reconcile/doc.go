// Package reconcile applies the cluster metadata to one node: it brings the replicas, their roles,
// the coordinators and the dynamic configs in line with each image.
//
// # Invariants
//
//   - A replica stops leading before its coordinator is unloaded, and it fetches only after that.
//     So no coordinator appends to a log that may be truncated.
//   - A replica is discarded only while another node leads and the metadata no longer counts it as
//     a complete copy. See repair.go.
//   - A replica that was reassigned resigns, loses its coordinator and is deleted, in that order.
//     The first image must include this process's registration: an older one may lack a replica
//     that has been added since. See reassign.go.
//   - A mirror loads no coordinator, which would expire transactions and groups. At its promotion,
//     a leader truncates its log before it leads.
//   - No empty replica is created while a kept one of an undeleted topic waits. See deleted.go.
//   - Only the operator gives up an only replica in a missing log directory. See lostdirs.go.
//   - Images may be skipped. Only the difference between two of them counts.
//
// A [Reconciler] is safe for concurrent use. Reconciler.mu is a leaf. It has one goroutine, and up
// to 4 × GOMAXPROCS workers during a round.
package reconcile
