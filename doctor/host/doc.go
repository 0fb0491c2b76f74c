// Package host reads the facts about this machine and process that package doctor judges.
//
// Its only write is the fsync probe: at most 32 KiB a directory, to a file that is unlinked first.
// A Prober repeats that at most every ten seconds, so reports cannot load the disk.
package host
