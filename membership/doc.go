// Package membership connects a broker to the active controller.
//
// A [Link] sends a request to whichever voter is the active controller, which may be this node. It
// also carries clients' admin requests there, in an Envelope (KIP-590). A [Lifecycle] registers the
// broker, sends its heartbeats and requests its controlled shutdown:
//
//	Register -> fenced -> Serve -> unfenced -> Shutdown -> handing over -> fenced
//
// The controller fences a broker that is silent or gone, and unfences it at its next heartbeat.
//
// # Invariants
//
//   - A broker acts on no image that is older than its registration. An older one could make it
//     lead a partition that it has lost, or take a good replica for a stray.
//   - A forwarded request is authorized by the broker that received it. The controller requires
//     CLUSTER_ACTION of that broker.
//
// Both types are safe for concurrent use. A Lifecycle has one goroutine for its heartbeats, and
// each request of a Link has one that watches for a change of the controller.
package membership
