// Package tools tests the binary's Kafka tools against its broker.
//
// The transcripts in testdata were recorded from Kafka 4.4's tools and broker. To record them
// again:
//
//	BOOTSTRAP=host:port KAFKA_BIN=/opt/kafka/bin go test ./tests/tools -run Transcripts -record
//
// Those named locked_* need a broker with the settings in the variable locked. Those named
// three_* need a new cluster of nodes 1 to 3, each with the log directories data and data2.
//
// In a transcript, "$ " begins a shell command and "! " a text that its standard error must
// contain. The other lines are recorded: standard output, and the exit code unless it is 0.
package tools
