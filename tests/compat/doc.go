// Package compat checks that programs written against a release still compile and work. It is a
// separate module, so that it sees the broker as a dependency:
//
//	go test -C tests/compat -count=1 ./...
//
// Each example is such a program for one package. It uses the names of its first release, including
// deprecated ones, and must not be updated when a name changes.
//
// TestAPI compares all importable packages with api.txt, the API of the latest release. Each
// release contains the API of the one before, so a single record covers them all. To record a
// release, name its checkout. The record is replaced only if the checkout is compatible with it:
//
//	go test -C tests/compat -run 'TestAPI$' -record ../..
package compat
