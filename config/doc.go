// Package config defines, loads and validates settings. Its tables list every key of a broker,
// topic, group and client metrics subscription under Kafka's name, with its type, its default, its
// validation rule and whether it has an effect.
//
// A broker setting comes from the first of these sources that has it:
//
//   - the dynamic setting for this broker, from the cluster metadata
//   - the dynamic default for all brokers, from the cluster metadata
//   - the command line (--set)
//   - the environment
//   - the configuration file
//   - the startup defaults
//   - the default in the table
//
// A topic setting falls back to the corresponding broker key. A broker key in milliseconds that is
// null falls back to its equivalents in minutes and hours.
//
// Validation errors that clients see match Kafka's exactly. A startup error is one line with the
// key, the value and the allowed values.
//
// The package keeps no files open and starts no goroutines. The tables, Broker and Topic are
// immutable and may be shared.
//
// Invariant: every default in the tables passes its own validation rule.
//
// table_*.go define the keys, and load.go is the entry point. file.go, env.go and providers.go read
// the sources; resolve.go and supported.go validate them; broker.go, topic.go and group.go hold the
// results.
package config
