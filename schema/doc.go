// Package schema shows the bytes of keys, values and headers as text, and encodes what a person
// types. It supports text, JSON, hex, big-endian numbers, Avro and Protobuf.
//
// A [Library] has schemas from three sources: the operator's directory, the operator's registry
// (Confluent's API and wire format), and the uploads of users. A [Codec] is one choice of a format
// or a schema, for one request.
//
// Invariants:
//
//   - No record, schema or upload selects an address or a path. Only the registry's URL is fetched,
//     without redirects, and imports resolve only to files that the library has listed.
//   - Schemas are parsed and applied only in decoder processes, which have limits on processor
//     time and memory (pool.go, decoder.go). The library holds a schema as bytes, with a bounded
//     summary.
//   - Encoding the shown text gives the same bytes, if they are as Java writes them. So Avro and
//     Protobuf's wire format are converted here: libraries lose the branch of a union and the
//     order of a map. Parsing and linking a .proto file is left to libraries.
//   - Shown text is valid UTF-8 without control characters other than tab and line ends.
//   - An upload is visible only to its owner. Uploads and cached schemas are bounded.
//   - Nothing is read or fetched until a caller needs it.
//
// # Concurrency
//
// Decoders are child processes of the same executable, because a schema can make a parser use any
// amount of memory, and Go cannot limit or stop a goroutine. One goroutine compiles the directory
// after each change of its files. directory.mu is held while they are listed.
//
// # Files
//
// Start with codec.go. library.go, directory.go and registry.go are the sources of schemas. The
// decoder processes run compile.go, convert.go, avro*.go and proto*.go.
package schema
