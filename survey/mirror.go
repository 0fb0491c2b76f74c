package survey

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
)

// DescribeMirror returns the state of the cluster's copy of another.
func DescribeMirror(ctx context.Context, c Cluster) (report.Mirror, error) {
	return Report[report.Mirror](ctx, c, AnyNode, report.KindMirror, "")
}

// Promote makes one attempt to promote a mirror. A refusal is the cluster's own sentence.
func Promote(ctx context.Context, c Cluster, how report.Promote) (p report.Promotion, err error) {
	err = command(ctx, c, report.Command{Op: report.OpPromote, Promote: how}, &p)
	return p, err
}

// SendMirrorVerdict makes a mirror refuse a cutover for the partitions that have failed a
// comparison, and no longer for the equal ones.
func SendMirrorVerdict(ctx context.Context, c Cluster, v report.MirrorVerdict) error {
	payload, _ := json.Marshal(v) // The verdict has only text and numbers.
	return command(ctx, c, report.Command{Op: report.OpMirrorVerdict, Payload: payload}, nil)
}

// MirrorSummary returns what a mirror copies and how far it is, as sentences.
func MirrorSummary(m *report.Mirror) []string {
	switch {
	case m.Phase == "":
		return []string{"This cluster is not a mirror."}
	case m.Promotion != nil:
		p := m.Promotion
		return slices.Concat([]string{"This cluster began as a mirror of " + m.Source + "."},
			PromotionSummary(p), notCopied(p.NotCopied), notCopied(p.LowerSettings))
	case m.Source == "":
		return []string{"This cluster is a mirror that has not reached its source yet."}
	}
	lag := fmt.Sprintf("It is %s behind", seconds(m.LagMillis))
	if m.LagOffsets > 0 {
		lag += ", by " + prose.Count(m.LagOffsets, "offset")
	}
	cut := "A forced promotion has no consistent point"
	if !m.Cut.IsZero() {
		cut = fmt.Sprintf("A forced promotion would return to %s, %s ago", clockTime(m.Cut),
			seconds(m.CutAgeMillis))
	}
	if m.NoCut != "" && (m.Cut.IsZero() || m.CutAgeMillis > 5000) {
		cut += ", because " + m.NoCut
	}
	lines := []string{
		fmt.Sprintf("Mirror of cluster %s: %s, %s, %s, %s.", m.Source,
			prose.Count(m.Topics, "topic"), prose.Count(m.Partitions, "partition"),
			prose.Count(m.Groups, "group"), prose.Count(m.ACLs, "ACL")),
		lag + ". " + cut + ".",
	}
	if m.LostOffsets > 0 {
		lines = append(lines, MirrorLoss(m))
	}
	lines = append(lines, notCopied(m.NotCopied)...)
	for _, note := range slices.Concat(m.Deleted, m.Held) {
		lines = append(lines, note.String()+".")
	}
	return append(lines, texts(m.Weaker)...)
}

func notCopied(notes []report.MirrorNote) (lines []string) {
	for _, note := range notes {
		lines = append(lines, "Not copied: "+note.String()+".")
	}
	return lines
}

// MirrorLoss returns the sentence about a mirror's lost offsets.
func MirrorLoss(m *report.Mirror) string {
	return "The source has deleted " + prose.Count(m.LostOffsets, "offset") +
		" before they were copied."
}

// PromotionSummary returns the result of a promotion, or its plan, as sentences.
func PromotionSummary(p *report.Promotion) []string {
	done := p.Phase != report.MirrorCopying
	tense := func(past, planned string) string {
		return map[bool]string{true: past, false: planned}[done]
	}
	promoted := tense("Promoted", "It would be promoted")
	text := fmt.Sprintf("%s without loss. %s and %s %s here.", promoted,
		prose.Count(p.OpenTransactions, "open transaction"), prose.Count(p.Groups, "group"),
		tense("continue", "would continue"))
	if p.Forced && p.Cut.IsZero() {
		text = fmt.Sprintf("%s with every record that it has, and %s %s. Transactions may be torn.",
			promoted, tense("aborted", "abort"), prose.Count(p.Aborted, "transaction"))
	} else if p.Forced {
		text = fmt.Sprintf("%s at %s. %s %s, %s %s and %s %d.",
			tense("Truncated", "It would be truncated"),
			clockTime(p.Cut), tense("Removed", "That would remove"),
			prose.Count(p.RemovedOffsets, "later offset"), tense("completed", "complete"),
			prose.Count(p.Completed, "transaction"), tense("aborted", "abort"), p.Aborted)
	}
	if p.Phase == report.MirrorPromoting {
		return []string{"Its promotion is decided, and ends once every partition has been sealed."}
	}
	lines := []string{text}
	if p.KeptOffsets > 0 {
		lines = append(lines, fmt.Sprintf("%s %s outside transactions.",
			tense("Kept", "It would keep"), prose.Count(p.KeptOffsets, "later offset")))
	}
	if !p.SettingsRead.IsZero() {
		lines = append(lines, fmt.Sprintf("The ACLs and settings are those of %s. Repeat any "+
			"later change at once, such as a denial or a longer retention. A new topic that a "+
			"later ACL has hidden from the mirror is missing.",
			clockTime(p.SettingsRead)))
	}
	if p.Forced {
		lines = append(lines, "If the source has compacted a topic to erase values, the mirror "+
			"may still have them: compact that topic here too.")
	}
	for _, note := range p.Deleted {
		lines = append(lines, note.String()+".")
	}
	if p.Unwatched != "" {
		lines = append(lines, "Clients may have written to the source since then, because it "+
			"could not be asked: "+p.Unwatched+". Look there before you delete it.")
	}
	return lines
}

// PromotionWarnings returns what a promotion has found that needs the attention of its user.
func PromotionWarnings(p *report.Promotion) (lines []string) {
	var topics []string
	for _, note := range p.Written {
		topics = append(topics, cmp.Or(note.Topic, "a topic that you may not describe"))
	}
	const advice = " What clients write there is lost to this cluster, so stop the source."
	if topics != nil {
		lines = append(lines, "The source still takes writes: "+prose.Abridge(topics)+"."+advice)
	} else if p.SourceAnswers {
		lines = append(lines, "The source still answers, and may take writes."+advice)
	}
	if p.SourceAnswers && p.Phase == report.MirrorCopying {
		lines = append(lines, `A promotion without --force waits for the source's last records.`)
	}
	for _, note := range slices.Concat(p.Damaged, p.Denied) {
		lines = append(lines, note.String()+".")
	}
	if p.Uncompared {
		lines = append(lines, "What v0.5.0 has copied was compared only at its end. If the source "+
			"was put back from a snapshot in that time, the records may differ: keep the source.")
	}
	return lines
}

// MirrorProblems returns what is wrong with a mirror or its promotion.
func MirrorProblems(m *report.Mirror) []string {
	p := cmp.Or(m.Promotion, new(report.Promotion))
	return append(append(texts(m.Problems), texts(p.Waiting)...), texts(p.Late)...)
}

func texts(notes []report.MirrorNote) (list []string) {
	for _, note := range notes {
		list = append(list, note.String())
	}
	return list
}

func seconds(millis int64) string {
	if d := time.Duration(millis) * time.Millisecond; d >= time.Minute {
		return d.Round(time.Second).String()
	}
	return fmt.Sprintf("%.1f s", float64(millis)/1000)
}

func clockTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05.0 MST") }
