// Package server implements the Kafka APIs and assembles a broker from the other packages.
//
// # Requests
//
//	network.Service -> dispatcher -> guard -> handler -> replicas, coordinators, controller
//
// The API table in apis.go has one row per API. The handler is in 01_fetch.go, where NN is the API
// key: in internal/groupapi for groups, and otherwise here. That file's header documents the
// behavior, the versions, and any difference from Kafka. To add an API, add its file, its row and
// its rule in package security/access, and run "make docs".
//
// A handler takes its typed request and returns a network.Pending. It runs on the connection's
// reader, and must do everything that later requests may depend on before it returns. The byte
// slices of a request are valid only until its response is encoded.
//
// The guard removes what the client may not use from a request before the handler sees it, and what
// the client may not see from the response.
//
// Handlers are methods of the small types listed in handlers.go. Each type holds the components
// that its APIs use and a handler.Node, a read-only view of the configuration and the metadata.
//
// # Lifecycle
//
// [Server] handles no requests. It starts and stops the components (start.go) and connects them
// (wiring.go). While it runs, the reconciler applies metadata changes to replicas, coordinators and
// configs.
//
// # Concurrency
//
// The API table and the handlers are immutable while requests are served. Configuration and
// metadata are immutable snapshots behind atomic pointers. All locks are leaves.
package server
