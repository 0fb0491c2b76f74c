package logdir

import (
	"encoding/hex"
	"strconv"
	"strings"

	"oncelog/protocol"
)

// The files of a log directory.
const (
	LockFile            = ".lock"
	PropertiesFile      = "meta.properties"
	CleanShutdownFile   = ".kafka_cleanshutdown"
	RecoveryPointFile   = "recovery-point-offset-checkpoint"
	HighWatermarkFile   = "replication-offset-checkpoint"
	LogStartFile        = "log-start-offset-checkpoint"
	CleanerFile         = "cleaner-offset-checkpoint"
	ManifestFile        = "segments-checkpoint" // ours; Kafka ignores it
	BootFile            = ".boot"               // the boot marker up to v0.5.0
	SecureDir           = "secure"              // ours; Kafka refuses to start beside it
	TruncatedDir        = ".truncated"          // ours; see TruncatedName
	DeletedDir          = ".deleted"            // ours; replicas that can be undeleted
	probeFile           = ".probe"              // ours; see Probe
	lostAndFound        = "lost+found"
	KafkaMetadataDir    = "__cluster_metadata-0" // Kafka's metadata log
	remoteIndexCacheDir = "remote-log-index-cache"
)

// RegistrationFile is the boot marker; see WriteIntegrity. Its name has no leading dot, so that a
// shell's * copies and removes it together with the logs.
const RegistrationFile = "registration-checkpoint"

// AcceptOldCopyFile is created by an operator who lets the broker go on with an old copy of the
// directory. The next registration removes it.
const AcceptOldCopyFile = "accept-old-copy"

// AcceptLostDirectoryFile is created by an operator who gives up the only replicas in the log
// directories that the broker no longer has. The next start removes it.
const AcceptLostDirectoryFile = "accept-lost-directory"

// MirrorSerialFile has the number of the last ledger that the node of a mirror has obeyed, and the
// index and time of its last metadata entry. It is in each log directory, and in the metadata
// directory.
const MirrorSerialFile = "mirror-serial"

// GivenUpFile lists those log directories. It is in the metadata directory.
const GivenUpFile = "given-up-directories"

// The files of a partition directory that package log does not manage.
const (
	MetadataFile     = "partition.metadata"
	ReplacementFile  = "replacement" // ours; the next copy of a mirror's log
	LeaderEpochsFile = "leader-epoch-checkpoint"
	ExtWindow        = ".window"         // ours; Kafka ignores it
	DamageFile       = "damage.txt"      // ours; explains why the partition stays offline
	HorizonFile      = "removal-horizon" // ours; see Horizon
	SegmentGapsFile  = "segment-gaps"    // ours; see SegmentGaps
	TrimmedFile      = "trimmed"         // ours; how far a disk budget has deleted
	KeptFile         = "deleted.json"    // ours; the replica belongs in DeletedDir
	badSuffix        = ".bad"            // marks an unreadable file that was replaced
	tmpSuffix        = ".tmp"
)

// The suffixes of partition directories that are not in use. See SuffixedName.
const (
	DeleteSuffix = "-delete"
	FutureSuffix = "-future"
	StraySuffix  = "-stray"
)

const maxFileName = 255 // bytes; the limit of common file systems

// DirName returns the name of a partition's directory.
func DirName(topic string, index int32) string {
	return topic + "-" + strconv.Itoa(int(index))
}

// SuffixedName returns a unique name for a partition directory that is not in use:
// `<topic>-<partition>.<32 hex digits><suffix>`. It shortens the topic if the name would be too
// long.
func SuffixedName(topic string, index int32, suffix string) string {
	return nameWithID(topic, index, protocol.NewUUID(), suffix)
}

const truncatedSuffix = "-truncated" + StraySuffix

// TruncatedName returns the name of a stray directory with batches that a replica has truncated:
// `<topic>-<partition>.<32 hex digits>-truncated-stray`. In a log directory, it holds committed
// records. In TruncatedDir, they may or may not have been committed.
func TruncatedName(topic string, index int32, id [16]byte) string {
	return nameWithID(topic, index, id, truncatedSuffix)
}

// IsTruncatedName reports whether name is a result of TruncatedName.
func IsTruncatedName(name string) bool {
	_, _, suffix, ok := ParseDirName(name)
	return ok && suffix == StraySuffix && strings.HasSuffix(name, truncatedSuffix)
}

func nameWithID(topic string, index int32, id [16]byte, suffix string) string {
	tail := "-" + strconv.Itoa(int(index)) + "." + hex.EncodeToString(id[:]) + suffix
	return topic[:min(len(topic), maxFileName-len(tail))] + tail
}

// ParseDirName parses a result of DirName or SuffixedName. It reports false for any other name.
func ParseDirName(name string) (topic string, index int32, suffix string, ok bool) {
	for _, s := range []string{DeleteSuffix, FutureSuffix, StraySuffix} {
		if strings.HasSuffix(name, s) {
			if dot := strings.LastIndexByte(name, '.'); dot > 0 {
				name = name[:dot]
				suffix = s
			}
			break
		}
	}
	dash := strings.LastIndexByte(name, '-')
	if dash <= 0 || dash == len(name)-1 {
		return "", 0, "", false
	}
	digits := name[dash+1:]
	n, err := strconv.ParseInt(digits, 10, 32)
	if err != nil || strconv.FormatInt(n, 10) != digits ||
		protocol.CheckTopicName(name[:dash]) != nil {
		return "", 0, "", false
	}
	return name[:dash], int32(n), suffix, true
}

// IsOtherDir reports whether name is a known subdirectory of a log directory that is not a
// partition.
func IsOtherDir(name string) bool {
	return name == lostAndFound || name == KafkaMetadataDir || name == remoteIndexCacheDir ||
		name == SecureDir
}
