//go:build interop

// Command locked is the franz-go and sarama client of the suite in this directory; see clients.sh.
package main
