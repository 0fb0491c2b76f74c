//go:build bench && linux

// Package streams measures package topology, and compares it with Kafka Streams:
//
//	KAFKA_JARS=/opt/kafka/libs go test -tags bench -v -timeout 30m ./tests/bench/streams
//
// Each program runs in a process of its own. The tests read its table from the broker with
// read_committed and fail unless it equals a plain count of the input. A missed goal is marked in
// the output and fails nothing. Without KAFKA_JARS only the library runs.
//
// The flags -sentences, -timed, -sweep, -repeat and -window size the runs, and -profiles saves
// profiles. The method and the results are in tests/bench/results.md.
package streams
