// Package bucket runs the procedures of docs/backup.md on real processes.
//
// The bucket is a directory, or on a server that each test starts on loopback if S3_SERVER is
// rclone or weed (SeaweedFS). ".ci/run s3" installs both. -points is how many points TestPoints
// restores of each cluster, and -kills how often TestKilled kills one.
//
// TestKafkasAnswers also runs against Apache Kafka with tiered storage, if BOOTSTRAP has its
// address. BenchmarkTieredRead then measures that broker, whose process id is in KAFKA_PID.
package bucket
