package brokertest

import (
	"regexp"
	"strings"
)

// raceRule is the line before and after a report of the race detector.
const raceRule = "==================\n"

// raceExitCode replaces the exit code 0 of a process that has reported a race.
const raceExitCode = 66

// raftPeerRace matches the one race that a test accepts; the detector has no way to suppress it.
// When a follower's address changes, hashicorp/raft 1.8.0 rewrites the follower's entry while
// updateLastAppended reads its id without the lock. The id stays the same.
var raftPeerRace = regexp.MustCompile(`(?is)` + raftRead + `.*` + raftWrite + `|` +
	raftWrite + `.*` + raftRead)

const (
	raftAccess = ` at 0x\w+ by goroutine \d+:\n +github\.com/hashicorp/raft\.`
	raftRead   = `read` + raftAccess + `updateLastAppended\(`
	raftWrite  = `write` + raftAccess + `\(\*Raft\)\.startStopReplication\(`
)

// A raceFilter removes the reports of raftPeerRace from the lines of a log.
type raceFilter struct {
	held    string // the report that has begun
	removed bool
}

// pass returns the text that follows in the log.
func (f *raceFilter) pass(line string) string {
	if f.held == "" && line != raceRule {
		return line
	}
	ends := f.held != "" && line == raceRule
	f.held += line
	if !ends {
		return ""
	}
	report := f.held
	f.held = ""
	if !raftPeerRace.MatchString(report) {
		return report
	}
	f.removed = true
	// The broker may have logged in the middle of the report.
	var rest strings.Builder
	for line := range strings.Lines(report) {
		if at := strings.Index(line, "time="); at >= 0 {
			rest.WriteString(line[at:])
		}
	}
	return rest.String()
}
