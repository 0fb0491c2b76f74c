// Package diskwatch finds disks that hang, crawl or fail, from the operations that are in flight on
// them. It issues none of its own, and an operation costs it three atomic additions.
package diskwatch
