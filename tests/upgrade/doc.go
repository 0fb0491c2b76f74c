// Package upgrade tests that the broker serves the data directories of earlier releases, also after
// their metadata has been damaged and repaired.
//
// testdata holds two directories of each release, one stopped cleanly and one killed. They are
// never rewritten. To add those of a release:
//
//	ONCELOG_BROKER=/path/to/its/binary go test ./tests/upgrade -run TestRecord -record NAME
//
// testdata/users holds directories with users, of an earlier release and of Apache Kafka.
//
// TestRollingUpgrade builds a release from git, and upgrades a cluster of it under load:
//
//	go test ./tests/upgrade -run TestRollingUpgrade -roll-from 31603f7
//
// ONCELOG_FLIPS sets the number of bit flips that TestBitFlips tries.
package upgrade
