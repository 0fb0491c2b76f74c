// Package operations follows the cluster procedures of docs/operations.md on real processes, with
// the commands that an operator types. It also checks compose.yaml and the alert rules.
package operations
