package relay

import (
	"fmt"
	"testing"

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
