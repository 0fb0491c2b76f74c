// Package console is the broker's HTTP server for Prometheus metrics and health probes. It queries
// the broker with Kafka requests, like any client, and reads the broker's own metrics from a
// prometheus.Gatherer.
//
//	GET /                 a status page with links to the other endpoints
//	GET /metrics          all metrics; consumer group lag is computed during the scrape
//	GET /healthz          200 while the process runs
//	GET /readyz           200 if the broker is unfenced and has a controller, else 503 and why
//	GET /v1/status/ready  the same as /readyz
//
// A clustered node opens the port before it waits for the other voters. Until it has started, every
// path but /healthz gets 503 and the reason.
//
// In a cluster each node exports the lag of the groups that it coordinates, so every group appears
// once. It reads end offsets and batches from the partitions' leaders.
//
// If the options ask for a password or a client certificate, every path needs it, except for the
// three probes.
//
// Start and Stop must be called from one goroutine. Handlers run concurrently, and the lag
// collector serializes scrapes.
package console
