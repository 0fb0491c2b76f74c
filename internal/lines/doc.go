// Package lines reads the input of a producer: it converts text with a byte order mark to UTF-8,
// and splits it into lines of bounded length. Each read runs on a goroutine of its own, because a
// read from a terminal cannot be interrupted.
package lines
