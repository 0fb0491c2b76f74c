// Package flow has the usual stream operations, each as one call: filter and map, group and
// aggregate, windows, joins and lookups. They happen exactly once.
//
//	t := topology.New("site", topology.Options{})
//	clicks := flow.From(t, "clicks", topology.Topic[Click]("clicks"))
//	byPage := clicks.Filter(Click.IsHuman).GroupBy(Click.Page)
//	counts := flow.Window(byPage, "per-minute", flow.Tumbling(time.Minute), flow.Count[Click]())
//	counts.To(topology.Topic[flow.Windowed[int]]("clicks-per-minute"))
//	err := t.Run(ctx)
//
// # Stages
//
// An operation that takes a name adds a stage, which keeps its state and position under that name.
// [Aggregate], [Window] and [Join] first send the records through a [topology.Bundled] stream of
// that name, by key. The other operations cost no topic: they run in the stage before them.
//
// Values are stored with the codec of their stream or of [Flow.With], and otherwise in the built-in
// encoding. Run refuses a type that JSON would change, such as one with an unexported field.
//
// After [From], they run in its process function, so a record for which one fails or panics may
// become a dead letter. After any other stage they run in its commit function, and must not block.
// All functions may run more than once for a record, and must not modify their arguments.
//
// # Time
//
// Windows and joins use the time of each record, and the watermark of package topology. A record
// that comes later than the grace period allows takes part in nothing. It goes to the topic
// TOPOLOGY-NAME-late, or for a join to TOPOLOGY-NAME-late-left or -late-right, with its time in the
// header event-time. So the results are exactly those of a plain computation over the other
// records.
//
// The package uses only the exported names of package topology, so it is also an example of them.
package flow
