// Package schema shows the bytes of keys, values and headers as text, and encodes what a person
// types. It knows text, JSON, hex, big-endian numbers, Avro and Protobuf.
//
// A [Library] has schemas from three sources: the operator's directory, the operator's registry
// (Confluent's API and wire format), and the uploads of users. A [Codec] is one choice of a format
// or a schema, for one request.
//
// Invariants:
//
//   - No record, schema or upload selects an address or a path. Only the registry's URL is fetched,
//     without redirects, and imports resolve only to files that the library has listed.
//   - Decoding is bounded in depth and by a budget that is proportional to the input, because a
//     schema can expand a few bytes without limit.
//   - Shown text is valid UTF-8 without control characters other than tab and line ends.
//   - An upload is visible only to its owner. Uploads and cached schemas are bounded.
//   - Nothing is read or fetched until a caller needs it.
package schema
