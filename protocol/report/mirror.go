package report

import (
	"fmt"
	"time"
)

// KindMirror describes the copy of another cluster as [Mirror]. It takes no name, and any broker
// has it.
const KindMirror Kind = "mirror"

// KindMirrorCall carries the calls between the nodes of a mirror; see [PutPayload].
const KindMirrorCall Kind = "mirror-call"

// The phases of a mirror, and the outcomes of a [Promote].
const (
	MirrorCopying   = "copying"
	MirrorPromoting = "promoting" // the decision is final
	MirrorPromoted  = "promoted"
)

// Mirror is the state of a cluster that copies another, or has done so.
type Mirror struct {
	Phase  string `json:"phase"`           // "" if the cluster has never been a mirror
	Source string `json:"sourceClusterId"` // "" before the first contact

	Topics     int `json:"topics"` // without the internal ones
	Partitions int `json:"partitions"`
	Groups     int `json:"groups"`
	ACLs       int `json:"acls"`

	LagMillis   int64 `json:"lagMs"`       // since the slowest partition last had every record
	LagOffsets  int64 `json:"lagOffsets"`  // of all partitions
	LostOffsets int64 `json:"lostOffsets"` // deleted before their copy, since the nodes started

	// Cut is the time to which a forced promotion would return, or zero. NoCut is why it does not
	// advance, if that is so.
	Cut          time.Time `json:"cut,omitzero"`
	CutAgeMillis int64     `json:"cutAgeMs"`
	NoCut        string    `json:"noCut,omitempty"`

	Problems  []MirrorNote `json:"problems"`
	NotCopied []MirrorNote `json:"notCopied"`
	Weaker    []MirrorNote `json:"weaker"`  // the guarantees that this source does not allow
	Deleted   []MirrorNote `json:"deleted"` // the topics and records that the source has deleted
	Held      []MirrorNote `json:"held"`    // the new copies that have not replaced their logs

	Promotion *Promotion `json:"promotion,omitempty"`
}

// A MirrorNote is one or more sentences about a mirror.
type MirrorNote struct {
	Topic      string  `json:"topic,omitempty"`
	Partitions []int32 `json:"partitions,omitempty"`
	Text       string  `json:"text"`
	// Detail continues Text with names or settings. Only users who may describe Topic get it.
	Detail string `json:"detail,omitempty"`
}

// String returns the text after its subject.
func (n MirrorNote) String() string {
	if n.Detail != "" {
		n.Text += ". " + n.Detail
	}
	switch len(n.Partitions) {
	case 0:
		if n.Topic == "" {
			return n.Text
		}
		return n.Topic + ": " + n.Text
	case 1:
		return fmt.Sprintf("%s-%d: %s", n.Topic, n.Partitions[0], n.Text)
	}
	return fmt.Sprintf("%s, %d partitions: %s", n.Topic, len(n.Partitions), n.Text)
}

// Promote holds the arguments of [OpPromote]. One command is one attempt of a few seconds.
type Promote struct {
	Force   bool `json:"force,omitempty"`   // do without the source
	KeepAll bool `json:"keepAll,omitempty"` // with Force: do without a consistent point
	// AcceptLoss lets Force return to a consistent point that has stood still.
	AcceptLoss bool `json:"acceptLoss,omitempty"`
	DryRun     bool `json:"dryRun,omitempty"`
	// StillMillis is how long the source must have been unchanged, unless Force is set.
	StillMillis int64 `json:"stillMs,omitempty"`
}

// A Promotion is the result of [OpPromote].
type Promotion struct {
	Phase   string       `json:"phase"`
	Waiting []MirrorNote `json:"waiting,omitempty"` // why the attempt has not completed it
	Time    time.Time    `json:"time,omitzero"`     // of the decision
	Weaker  []MirrorNote `json:"weaker,omitempty"`
	// Deleted has the topics that the source has deleted, and that the mirror still had.
	Deleted []MirrorNote `json:"deleted,omitempty"`
	// LowerSettings has the settings of brokers that keep less here than on the source.
	LowerSettings []MirrorNote `json:"lowerSettings,omitempty"`
	NotCopied     []MirrorNote `json:"notCopied,omitempty"` // apart from LowerSettings
	Late          []MirrorNote `json:"late,omitempty"`      // written on the source since
	// Unwatched says why Late may be incomplete.
	Unwatched string `json:"unwatched,omitempty"`

	// After a cutover.
	Uncompared       bool `json:"uncompared,omitempty"` // v0.5.0 has copied a part of the logs
	OpenTransactions int  `json:"openTransactions"`
	Groups           int  `json:"groups"`

	// After a forced promotion. Without a Cut, transactions may be torn.
	Forced         bool         `json:"forced"`
	Cut            time.Time    `json:"cut,omitzero"`
	SettingsRead   time.Time    `json:"settingsRead,omitzero"` // and the ACLs, on the source
	RemovedOffsets int64        `json:"removedOffsets"`
	KeptOffsets    int64        `json:"keptOffsets"` // after the Cut, and outside transactions
	Completed      int          `json:"completed"`   // transactions
	Aborted        int          `json:"aborted"`
	SourceAnswers  bool         `json:"sourceAnswers,omitempty"`
	Written        []MirrorNote `json:"written,omitempty"` // on the source, just before
	Damaged        []MirrorNote `json:"damaged,omitempty"` // the mirror itself has lost records
	Denied         []MirrorNote `json:"denied,omitempty"`  // what is unread, or otherwise amiss
}

// A MirrorComparison is the outcome of comparing all records of a mirror and its source.
type MirrorComparison struct {
	Partitions int   `json:"partitions"`
	Records    int64 `json:"records"` // that are equal
	// Later counts the offsets that were not compared, because they are not copied or committed.
	Later    int64        `json:"laterOffsets"`
	Problems []MirrorNote `json:"problems"` // the first of each partition
	// Uncompacted counts by topic the earlier records of keys that only the source has compacted.
	Uncompacted map[string]int64 `json:"uncompacted,omitempty"`
	// Verdict is for the mirror, which does not see the comparison.
	Verdict MirrorVerdict `json:"-"`
}

// OpMirrorVerdict makes a mirror remember the [MirrorVerdict] in the payload. A broker handles it.
const OpMirrorVerdict = "mirror-verdict"

// A MirrorVerdict has partitions of a [MirrorComparison] by the names of their topics. It leaves
// out those of which the comparison has learned nothing, as when the source could not be read.
type MirrorVerdict struct {
	Source     string             `json:"sourceClusterId"`
	TookMillis int64              `json:"tookMs"`
	Equal      map[string][]int32 `json:"equal,omitempty"`
	Failed     map[string][]int32 `json:"failed,omitempty"` // different or unreadable
}
