package mirror

import "fmt"

// reported has a line for each topic, with a group's offsets in the ledger and on the source.
func (s *script) reported(a args) (out string) {
	lines := map[string]args{}
	c := offsetChange{
		isCompared: func(o groupOffset) bool { return !lines[o.Topic].HasArg("uncompared") },
		isDeleted:  func(o groupOffset) bool { return lines[o.Topic].HasArg("deleted") },
		doubted:    a.HasArg("doubted"),
	}
	for _, l := range a.lines() {
		lines[l.Cmd] = l
		if l.HasArg("stored") {
			c.stored = append(c.stored, groupOffset{Topic: l.Cmd, Offset: l.number("stored")})
		}
		if l.HasArg("source") {
			c.reported = append(c.reported, groupOffset{Topic: l.Cmd, Offset: l.number("source")})
		}
	}
	next, undone := c.next()
	for _, o := range next {
		out += fmt.Sprintf("%s=%d stale=%t\n", o.Topic, o.Offset, o.Stale)
	}
	for _, o := range undone {
		out += fmt.Sprintf("logs %s=%d\n", o.Topic, o.Offset)
	}
	return out
}
