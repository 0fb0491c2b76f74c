package survey

import (
	"context"
	"encoding/hex"
	"strconv"
	"strings"
)

// A RecordTail has the newest records of a topic, newest first. If more have arrived than a page
// holds, Remaining counts the offsets that it skips, and Next leads to them.
type RecordTail struct {
	RecordPage
	Position  string // to pass as since, for the records after these
	Recreated bool   // since is from an earlier topic of the same name
}

// TailRecords returns the newest records that were appended since a position, or the newest of all
// if since is empty. It ignores the From, Cursor and Backward of q. A position is valid on every
// node and after a restart, and does not pass records whose partition cannot be read now.
func TailRecords(
	ctx context.Context, c Cluster, q RecordQuery, since string,
) (tail RecordTail, err error) {
	q.From = Destination{kind: toLatest}
	q.Cursor = ""
	q.Backward = true
	s := newRecordScan(c, q)
	if err := s.open(ctx); err != nil {
		return tail, err
	}
	// A position is the topic's ID, followed by an offset for each cursor.
	position := strings.Split(since, ".")
	topicID := s.topicID()
	if id := hex.EncodeToString(topicID[:]); position[0] != id {
		position = []string{id}
		tail.Recreated = since != ""
	}
	for i, l := range s.cursors {
		if i+1 == len(position) {
			position = append(position, "0")
		}
		seen, err := strconv.ParseInt(position[i+1], 10, 64)
		if err != nil {
			return tail, errCursor
		}
		l.start = min(max(l.start, seen), l.end)
		l.stable = max(l.stable, l.start)
	}
	tail.RecordPage, err = s.page(ctx)
	for i, l := range s.cursors {
		if l.err == nil {
			position[i+1] = strconv.FormatInt(l.end, 10)
		}
	}
	tail.Position = strings.Join(position, ".")
	return tail, err
}
