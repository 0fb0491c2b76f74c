// Command app is the exactly-once application of tests/story.
//
//	app LIBRDKAFKA.conf
//
// One transactional producer writes the numbers from 1 on to the topic "numbers", and prints each
// one that is committed. A group copies them to "copies" in transactions. After any error both
// begin again from what the cluster has. At the end of its input, the command stops writing and
// exits once everything is copied.
package main
