// Package checkpoint orders the writes of a log directory's checkpoint files, and defines the one
// that counts the entries of the transaction indexes.
//
// Invariant: a file never returns to older content, and lists no removed partition once its name
// is in use again.
package checkpoint
