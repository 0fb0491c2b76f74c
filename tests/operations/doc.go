// Package operations follows the procedures of docs/cluster*.md on real processes, with
// the commands that an operator types. It also checks compose.yaml and the alert rules. With the
// build tag prometheus, it runs the manual's configuration in a real Prometheus.
package operations
