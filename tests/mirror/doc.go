// Package mirror runs the procedures of docs/migration.md on real processes, and each of its causes
// for a stopped copy. Clients reach a cluster through proxies, which stand for its DNS names.
//
// The source is an Oncelog, or Apache Kafka if KAFKA_JARS names the directory of its jars. These
// supply that, and the programs that run through a move:
//
//	tests/suites/run move          Kafka 4.4 and 4.0; Java, librdkafka, Kafka Streams and Flink
//	tests/suites/run move:bench    the comparison with MirrorMaker 2
//
// -kills is how often TestStandby kills a source.
package mirror
