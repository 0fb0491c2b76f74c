// Package clusterpages has the console's overview, with its live charts, the list of nodes with
// their reassignments, and the tabs of one node: node.go, replicas.go and settings.go.
//
// The browser gets each node's counters of the last hour, polls them while the page is visible, and
// computes the rates. A poll reads no partition and no group.
package clusterpages
