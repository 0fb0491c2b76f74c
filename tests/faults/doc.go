// Package faults tests injected faults from outside: the response of every API and version, and the
// route /faults of the binary, on one node and on three.
package faults
