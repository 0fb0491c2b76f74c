package survey_test

import (
	"slices"
	"testing"

	"oncelog/protocol/report"
	"oncelog/survey"
)

// Whoever reads "without loss" later has not seen what the promotion has printed.
func TestSummaryOfAPromotedMirrorKeepsWhatWasNotCopied(t *testing.T) {
	got := survey.MirrorSummary(&report.Mirror{
		Phase: report.MirrorPromoted, Source: "abc",
		Promotion: &report.Promotion{
			Phase:         report.MirrorPromoted,
			NotCopied:     []report.MirrorNote{{Text: "what old:9092 may have accepted"}},
			LowerSettings: []report.MirrorNote{{Text: "offsets.retention.minutes=20160"}},
		},
	})
	want := []string{
		"This cluster began as a mirror of abc.",
		"Promoted without loss. 0 open transactions and 0 groups continue here.",
		"Not copied: what old:9092 may have accepted.",
		"Not copied: offsets.retention.minutes=20160.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
