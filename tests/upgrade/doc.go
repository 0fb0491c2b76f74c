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
// Three more directories hold a sample of each release from v0.5.0 on:
//
//	testdata/managed  a secured node that has invited others (data format 6)
//	testdata/mirror   a mirror that has a cut and has lost its source (data format 7)
//	testdata/bucket   a node with a tiered topic, and its bucket with a point (data format 8)
//
// Their keys and passwords protect nothing. A certificate names the machine and its addresses, so
// record them in namespaces that have only localhost:
//
//	unshare -Urnu sh -c 'hostname localhost && ip link set lo up &&
//		go test ./tests/upgrade -run TestRecordSamples -record v0.5.0'
//
// That has no network, so the release's modules must be in the module cache already.
//
// TestRollingUpgrade upgrades a cluster of an earlier release under load:
//
//	go test ./tests/upgrade -run TestRollingUpgrade -roll-from v0.5.0
//
// ONCELOG_FLIPS sets the number of bit flips that TestBitFlips tries.
package upgrade
