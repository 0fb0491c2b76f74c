// Package diskwatch detects disks that hang, are slow or fail, by observing the operations in
// flight. It does no I/O of its own, and adds three atomic additions to each operation.
package diskwatch
