// Package sasl implements the login mechanisms PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER,
// configured by Kafka's settings. A Server checks the logins of one listener, Passwords those of
// the HTTP port, and a Client logs in. The caller frames, delays and counts logins.
//
// Invariants:
//
//   - No error contains a password, proof or token. Errors of libraries that quote their input are
//     dropped, not wrapped.
//   - An error gives the true reason and is for the log. The peer gets Message, which is the same
//     for an unknown user and a wrong password, at the same step.
//   - A listener accepts signed tokens or unsigned tokens, never both. Keys come only from the
//     configured URL, never from a token.
//   - Peers cannot cause unbounded work: password hashing and key fetches are rate-limited.
//
// A listener has at most one goroutine, which a login starts to fetch the key set. All locks are
// leaves.
//
// Start with server.go and client.go. plain.go, scram.go and oauth.go are the mechanisms, jaas.go
// parses their settings, keyset.go and jwk.go load signing keys, and passwords.go serves HTTP.
package sasl
