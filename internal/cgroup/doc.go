// Package cgroup finds the control groups of this process, of version 1 and 2. Its functions take
// the root of the file system, and treat a file that cannot be read as empty.
package cgroup
