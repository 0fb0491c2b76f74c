// Package postgres tests atomic writes against a real PostgreSQL, which each test starts on
// loopback. It needs PgBouncer, and PostgreSQL's programs in the directory POSTGRES_BIN, where
// Debian installs them, or in PATH:
//
//	go test -tags postgres ./tests/postgres -kills 1000
//
// With BOOTSTRAP set, the tests of the outbox that need no broker of their own use that one, which
// may be Apache Kafka.
package postgres
