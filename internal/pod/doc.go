// Package pod is what a node does as a pod of a StatefulSet, beside serving.
//
// Kubernetes stops pods by their numbers and their readiness, and some tools run no hooks. So the
// pod itself is the only place that every update, eviction and scale-down passes. It has a long
// grace period, and keeps serving after the signal until its cluster can spare it. A pod that the
// StatefulSet no longer counts has its node removed first. decide.go has these rules, and stop.go
// follows them.
//
// The chart renders an empty secret, because a template cannot keep a random value. The pods fill
// it (secret.go). external.go finds the address at which clients outside reach a pod.
// declaration.go reads the topics and users that pod 0 applies, applied.go is its record,
// passwords.go and access.go say what it may apply again, and keeper.go stores that record.
// mark.go says when a pod that starts may serve clients and delete old records.
//
// # Invariants
//
//   - A pod stops only while it has the controller's lease for restarts, and has found the other
//     nodes in sync after it took that. The exceptions are in [Decide].
//   - A pod never replaces a value of its secret, except for the certificate of the authority
//     and a join secret that has come back after its replacement.
//
// An Observer is safe for concurrent use, and Observer.mu is a leaf. The package has no goroutines.
package pod
