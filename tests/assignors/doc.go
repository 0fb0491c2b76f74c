// Package assignors compares the broker's assignors with those of Apache Kafka 4.4.
//
// A seed determines a random group and its history: joins, leaves, static members that return,
// changed subscriptions, and topics that appear, grow and vanish. Members and replicas have racks.
// testdata holds Kafka's results for each seed, so a test needs no Java.
//
// Recorder.java runs Kafka's group coordinator without a broker. Record again after a change of the
// generator or of a result. It takes about two minutes:
//
//	go test ./tests/assignors -skip Broker -libs /opt/kafka/libs
//
// With -libs, TestBrokerAnswersHeartbeatsAsTheRecorder also compares whole responses to random
// heartbeats. To check the recorder itself, start a new Kafka broker with
// group.consumer.assignment.interval.ms=0 and offsets.topic.num.partitions=1:
//
//	BOOTSTRAP=HOST:PORT go test ./tests/assignors -run AsRecorded -libs /opt/kafka/libs
package assignors
