// Package background runs the background work of a log directory: delayed tasks, bounded pools of
// workers, and a limit on the rate of I/O. Its types are safe for concurrent use, and their locks
// are leaves.
package background
