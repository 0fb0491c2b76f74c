// Package sorting sorts like package slices, with less code in the binary.
//
// The compiler generates about 20 kB for each element type of slices.SortFunc. These functions run
// the same algorithms through one copy, and take up to twice as long. They are for reports,
// commands and startup, not for the path of a record.
package sorting
