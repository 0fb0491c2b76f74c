// Package doctor checks an installation: addresses, disks, clocks, limits, memory and versions.
//
// [Gather] collects Facts as a Kafka client, and dials each advertised address from where it runs.
// That probe needs no login. [Judge] is a pure function of the facts. A failure means that
// clients or data are affected now, and a warning that they may be. What cannot be known, such as
// the memory of a node on macOS, yields no finding.
//
// gather.go and dial.go collect the facts. judge.go runs the checks in addresses.go, cluster.go,
// machine.go, truncated.go and versions.go. Package host reads a node's own facts.
package doctor
