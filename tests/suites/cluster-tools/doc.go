// Package clustertools changes a cluster of real processes with Apache Kafka's unmodified tools,
// while the clients of package workload run. They must make progress after every step. In the end
// their history must be exactly-once, and "oncelog cluster verify" must find no difference. Each
// step logs the longest pause of a producer. One test kills the nodes of a large cluster.
//
//	tests/suites/run cluster-tools
//
// That script fetches Kafka's jars and sets KAFKA_JARS, without which the tests are skipped.
package clustertools
