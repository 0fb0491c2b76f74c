// Package recordline is the format of records in files and pipes: one JSON object on each line.
// "consume --json" and the console's export write it, and "produce" reads it.
//
//	{"topic":"orders","partition":0,"offset":7,"time":"2026-01-31T08:00:00.000Z",
//	 "transaction":"committed","key":"ada","value":{"id":1},"headers":[{"key":"a","value":"b"}]}
//
// Invariant: [Parse] returns the bytes that [Append] was given. So a key, a value, and each half of
// a header has one of these forms:
//
//	"value":null                          null
//	"value":{"id":1}                      a JSON object or array on one line, verbatim
//	"value":"text"                        other UTF-8 without a NUL
//	"valueBase64":"AAE="                  anything else
//	"value":{"id":1},"valueBase64":"CAE=" decoded with a schema; Parse uses the Base64
//
// A time that RFC 3339 cannot express is a number of milliseconds. For lines that people write,
// Parse needs only the value, reads a number or a boolean as its text, and accepts headers as an
// object.
//
// append.go writes lines, parse.go reads them, and filter.go selects records by their fields.
// json.go splits JSON, because encoding/json ignores case, duplicate fields and invalid text, and
// takes ten times as long.
package recordline
