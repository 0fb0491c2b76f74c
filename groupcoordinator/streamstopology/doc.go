// Package streamstopology checks the topology of a Kafka Streams application (KIP-1071), and plans
// its tasks and internal topics.
//
// A topology is a list of subtopologies. Each reads source topics, which must exist, and
// repartition topics, which other subtopologies write. It keeps its state in changelog topics. The
// broker creates the last two kinds. A subtopology has one task for each partition of its widest
// input.
//
// # Cost
//
// A topology is untrusted. [Check] limits its size, and [Topology.Plan] limits its tasks. Both take
// time proportional to that size, apart from sorting.
//
// # Record
//
// The value of a StreamsGroupTopology record holds the topology as the first member sent it, in the
// flexible encoding:
//
//	version int16 = 0 | epoch int32 | []subtopology
//
//	subtopology  id | []source | []source regex | []changelog topic | []repartition sink |
//	             []repartition source topic | []copartition group
//	topic        name | partitions int32 | replication factor int16 | []{key | value}
//	group        three []int16: positions among the sources, regexes and repartition sources
//
// # Concurrency
//
// The functions are pure. A [Topology] and a [Plan] are immutable.
package streamstopology
