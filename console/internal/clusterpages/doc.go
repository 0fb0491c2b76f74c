// Package clusterpages has the console's overview, with its live charts, and the page of nodes and
// replicas.
//
// The broker keeps no history for the charts. The browser polls each node's counters while the page
// is visible, and computes the rates. A poll reads no partition and no group.
package clusterpages
