// Package memraft keeps the metadata log of a controller in memory, for tests and testbroker.
package memraft
