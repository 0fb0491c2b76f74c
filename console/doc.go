// Package console is the broker's HTTP server for the console's pages, Prometheus metrics and
// health probes. It queries the broker with Kafka requests, like any client, and reads the broker's
// own metrics from a prometheus.Gatherer.
//
//	GET /                 a status page, which leads a browser on to /ui/
//	    /ui/              the pages and their actions; see package ui
//	    /faults           rules and events for tests; see package faults
//	GET /debug/pprof/     Go's profiles, only after a login; see package profiles
//	GET /metrics          all metrics; consumer group lag is computed during the scrape
//	GET /healthz          200 while the process runs
//	GET /readyz           200 if the broker is unfenced and has a controller, else 503 and why
//	GET /readyz?synced    the same, if all its replicas are in sync too
//	GET /v1/status/ready  the same as /readyz
//
// A clustered node opens the port before it waits for the other voters. Until it has started, every
// path but /healthz gets 503 and the reason.
//
// In a cluster each node exports the lag of the groups that it coordinates, so every group appears
// once. It reads end offsets and batches from the partitions' leaders.
//
// If the options ask for a password or a client certificate, every path needs it, except for the
// three probes. The pages are served only to a client that has logged in or is local (access.go),
// and they act with that client's rights. If only Kafka's listeners ask for a login, the pages need
// both. In a container, a link from the log takes the place of being local (loginlink.go).
//
// Start and Stop must be called from one goroutine. The server has one goroutine, and one for each
// connection, until Stop. Records are decoded in child processes of the same executable, because a
// schema can make a parser take any amount of memory and Go cannot limit a goroutine.
//
// console.go has the server and the probes, authenticator.go the logins, index.go the front page
// and lag.go the metrics of groups. Package ui is the frame of the pages, which are below internal.
// Page tests that need no unexported name are here, because each test binary links a whole broker.
package console
