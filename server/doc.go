// Package server assembles a broker from the other packages. The handlers of the Kafka APIs are in
// the packages below internal, and package internal/handler states their rules.
//
//	network.Service -> dispatcher -> quotas -> access check -> handler
//
// operations.go has one row for each of our own operations; package control serves them.
//
// The API table in apis.go has one row per API. To add an API, add its handler's file, its row and
// its rule in package security/access, and run "make docs".
//
// # Assembly
//
// A [Server] starts and stops its parts (start.go) and connects them (wiring.go): the listeners
// (frontend.go), the log directories (storage.go) and the coordinators (coordinators.go). While it
// runs, the reconciler applies metadata changes to them.
//
// A single node is a cluster of one, and runs the same handlers. New chooses its role once:
// single.go and member.go hold all that differs, including the order of the startup steps.
// quorumstate.go makes the choice from the settings and the disk. A member without a broker has the
// steps of controlleronly.go.
//
// Members call the addresses of silent members, and a single node that answers there stops
// (recall.go). refused.go stores such a failure, which then blocks every start. holds.go lets a pod
// of the chart keep clients and retention waiting.
//
// # Invariants
//
//   - Listeners open first, so that a port conflict leaves the data untouched. They accept clients
//     last. A stop runs the steps in reverse.
//   - The controller listener is served before the broker is ready. Until then it admits only
//     logins and the requests between nodes, because the image may lack ACLs. For the same reason a
//     voter must be a super user.
//   - The API table and the handlers are immutable while requests are served. Configuration and
//     metadata are immutable snapshots behind atomic pointers.
package server
