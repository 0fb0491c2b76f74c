// Package tlsconfig turns Kafka's ssl.* settings into TLS configurations for listeners and clients,
// derives principals from client certificates, and issues certificates.
//
// A store is recognized by its contents, whatever its declared type: PEM, DER, PKCS12 or JKS.
//
// The package starts no goroutines and keeps no files open. A handshake or a metrics scrape rereads
// a Server's files, at most once a second; concurrent handshakes do not wait for it.
//
// Invariants: a Server always holds a complete, validated configuration, and no error contains a
// password or a part of a store.
//
// Start with server.go and client.go. store.go, pem.go and pkcs12.go decode stores, and pbe.go
// decrypts them. name.go and rules.go derive principals, and issuer.go issues certificates.
package tlsconfig
