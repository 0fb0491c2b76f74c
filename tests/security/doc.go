// Package security tests the broker binary with TLS, SASL, ACLs and quotas.
//
//	go test -tags interop ./tests/security
package security
