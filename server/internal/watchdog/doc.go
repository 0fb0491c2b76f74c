// Package watchdog supplies a clustered node's part of the evidence for suspicion: the state of its
// log directories, and whether the other brokers answer it. It also frees the node's clients when
// the node is suspect and cannot follow the controller's decision.
package watchdog
