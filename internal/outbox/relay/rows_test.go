package relay

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/outbox"
)

func TestLastHeaderAlwaysNamesTheRow(t *testing.T) {
	row := outbox.Row{ID: 5, Created: 7, Headers: []byte(`{"id": "x", "outbox.row": "y"}`)}
	headers, err := headersOf("events", row)
	got := fmt.Sprintf("%s", headers)
	if err != nil || got != "[{id x} {outbox.row y} {outbox.row events:5:7}]" {
		t.Errorf("the headers are %s, and the error is %v", got, err)
	}
}

// The timestamp comes from the relay's clock, so the row is good.
func TestRefusedTimestampHoldsUpItsTopicAndBlamesNoRow(t *testing.T) {
	err := fmt.Errorf("writing to orders: %w", kerr.InvalidTimestamp)
	if !isRejection(err) {
		t.Fatal("it is not a rejection")
	}
	if bad := asBadRow(rejectedRow(outbox.Row{}, err)); bad == nil || bad.fault != notPermitted {
		t.Errorf("the bad row is %#v", bad)
	}
}
