// Package upgrade tests that the broker serves the data directories of earlier releases, also after
// their metadata has been damaged and repaired, and that they can grow.
//
// The file releases maps each version to its commit, from which the tests build that release. The
// flags below also take the absolute path of a binary.
//
// testdata holds pairs of directories, one stopped cleanly and one killed. A pair is named after
// the release that wrote it, or after its data format if a development build did. They are never
// rewritten. To add those of a release:
//
//	go test ./tests/upgrade -run 'TestRecord$' -record v0.5.0
//
// testdata/cluster holds the directories of static clusters, and testdata/users directories with
// users, of an earlier release and of Apache Kafka.
//
// TestRollingUpgrade upgrades a cluster of an earlier release under load:
//
//	go test ./tests/upgrade -run TestRollingUpgrade -roll-from v0.5.0
//
// ONCELOG_FLIPS sets the number of bit flips that TestBitFlips tries.
package upgrade
