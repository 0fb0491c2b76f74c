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
//   - Peers cannot cause unbounded work: password hashing and key fetches are paced.
//
// The only goroutine fetches a key set, and a login starts it. All locks are leaves.
package sasl
