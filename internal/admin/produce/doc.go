// Package produce writes lines of input as records, for the command "produce". input.go turns lines
// into records, and produce.go sends them and reports exactly which were written. large.go
// handles records that fit their topic only after compression.
package produce
