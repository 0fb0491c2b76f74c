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

func TestEveryMemberBecomesAHeader(t *testing.T) {
	for object, want := range map[string]string{
		`{"t": "2", "a": [1, {"b": 2}], "t": "1"}`: `[{a [1, {"b": 2}]} {t 2} {t 1}] <nil>`,
		`{"\u00e4": "\ud800\n"}`:                   "[{ä \ufffd\n}] <nil>",
		`null`:                                     "[] <nil>",
		`[]`:                                       "[] " + errNoObject.Error(),
		`{"a": 1} 2`:                               "[] " + errNoObject.Error(),
	} {
		headers, err := parseHeaders([]byte(object))
		if got := fmt.Sprintf("%s %v", headers, err); got != want {
			t.Errorf("%s: got %s", object, got)
		}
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

func TestOnlyTheLastReceiptOfARowMatchesIt(t *testing.T) {
	row := outbox.Row{ID: 1, Created: 5}
	other := outbox.Row{ID: 2, Created: 6}
	receipts := make([]outbox.Receipt, 2)
	receipts[0].Add(row)
	receipts[0].Add(other)
	receipts[1].Add(row)
	got := onlyNewest(receipts)
	if got[0].Has(row) || !got[0].Has(other) || !got[1].Has(row) {
		t.Errorf("%+v", got)
	}
}
