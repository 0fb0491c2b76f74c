package refusal

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/prose"
	"oncelog/internal/vfs"
)

// File is the name of a stored refusal.
const File = "refused.txt"

const (
	maxFileBytes = 64 << 10
	ranAloneLine = "ran.alone=true"
)

// ErrRefused matches every [Error].
var ErrRefused = errors.New("this node must not start from its directory")

// An Error is a refusal.
type Error struct {
	Reason error // what has happened, and what to do
	// Unless ClusterID is empty, the node is in the place of this member.
	ClusterID string
	NodeID    int32
	// RanAlone means that the node has served there as a standalone broker, so it has none of the
	// member's data.
	RanAlone bool
}

func (e *Error) Error() string   { return e.Reason.Error() }
func (e *Error) Unwrap() []error { return []error{ErrRefused, e.Reason} }

// Write durably stores a refusal in home, the directory beside the metadata.
func Write(fsys vfs.FS, home string, e *Error) error {
	text := prose.Text(strings.ReplaceAll(e.Error(), "\n", "; "), "") + "\n"
	if e.ClusterID != "" {
		text += prose.Sprintf("cluster.id=%s\nnode.id=%d\n", e.ClusterID, e.NodeID)
	}
	if e.RanAlone {
		text += ranAloneLine + "\n"
	}
	if err := vfs.MakeDir(fsys, home); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fsys, filepath.Join(home, File), []byte(text))
}

// Read returns the refusal in home, or nil. Its text names the file.
func Read(fsys vfs.FS, home string) *Error {
	name := filepath.Join(home, File)
	if _, err := fsys.Stat(name); err != nil {
		return nil // the server reports a directory that it cannot read
	}
	data, _ := vfs.ReadFile(fsys, name, maxFileBytes) // an unreadable file refuses too
	reason, rest, _ := strings.Cut(string(data), "\n")
	reason = cmp.Or(prose.Text(strings.TrimSpace(reason), ""), `run "oncelog join" here`)
	e := &Error{Reason: fmt.Errorf("%s blocks the start: %s", name, reason)}
	if words := strings.Fields(rest); len(words) >= 2 {
		cluster, named := strings.CutPrefix(words[0], "cluster.id=")
		node, err := strconv.ParseUint(strings.TrimPrefix(words[1], "node.id="), 10, 31)
		if named && err == nil {
			e.ClusterID = cluster
			e.NodeID = int32(node)
			e.RanAlone = slices.Contains(words[2:], ranAloneLine)
		}
	}
	return e
}

// Check is like [Read], for a caller that only needs an error.
func Check(fsys vfs.FS, home string) error {
	if e := Read(fsys, home); e != nil {
		return e
	}
	return nil
}
