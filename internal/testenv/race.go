//go:build race

package testenv

// Race reports whether the test is built with the race detector.
const Race = true
