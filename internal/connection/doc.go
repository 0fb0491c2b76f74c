// Package connection has what every client of a Kafka cluster does before its first request: it
// reads the addresses and the login from client properties, adds TLS to a socket, asks for the
// broker's API versions, logs in with SASL, and chooses the version of each request. The commands
// and the mirror share it, and each has its own transport.
package connection
