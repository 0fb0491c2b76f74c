// Package kafka connects lanes to a broker through franz-go. It makes no decisions, except to mark
// as fatal the non-retriable errors.
//
// Each session has a client of its own, which is closed at the first error. So the client never
// recovers a failed transaction; the next claim does.
package kafka
