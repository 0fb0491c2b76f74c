// Package watchdog observes a clustered node's log directories, and probes a few other brokers.
// Package quorum turns these observations into suspects. If this node is suspect and cannot apply
// the controller's decision, the watchdog disconnects its clients, so that they go elsewhere.
//
// It has one goroutine for each broker that it probes, and one for the disconnection.
package watchdog
