package report

// CopyAgain, as the log directory in an AlterReplicaLogDirs request, makes a node discard its
// replica and copy the leader's. It is not an absolute path, so Kafka and earlier releases return
// LOG_DIR_NOT_FOUND.
const CopyAgain = "oncelog:copy-again"
