// Package clusterpages has the console's overview, with its live charts, and the page of nodes,
// moves and replicas.
//
// The browser gets each node's counters of the last hour, polls them while the page is visible, and
// computes the rates. A poll reads no partition and no group.
package clusterpages
