// Package clusterpages has the console's overview, with its live charts, and the page of nodes and
// replicas.
package clusterpages
