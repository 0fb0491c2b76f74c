// Package inspect implements the offline tools for data directories.
//
//   - [Dump] prints files in the format of Apache Kafka's kafka-dump-log.
//   - [Check] verifies the consistency of a log directory, optionally while a broker is using it.
//   - [Import] adopts partitions that Apache Kafka wrote.
//   - [Repair] rebuilds damaged or lost cluster metadata.
//
// Dump and Check only read. Check reads every batch and record once. From them it derives the
// indexes, transaction indexes, producer state and leader epochs, and compares these with the
// files. It shares only the file formats and the idempotence rules with the code that writes them.
//
// Import is journaled, so it can be completed after a crash at any point. import.go lists the
// steps. Each tool starts in the file of its name, and kraft.go reads Kafka's metadata log.
//
// # Schemas
//
// Coordinator records and Kafka's metadata records are decoded from the table in schema_table.go.
// Dump and Check therefore do not depend on the coordinators' own decoders.
//
// # Concurrency
//
// Check reads up to GOMAXPROCS partitions in parallel and waits for its goroutines before it
// returns. Everything else is sequential.
package inspect
