package doctorpages

import (
	"slices"
	"strings"
	"testing"

	"oncelog/console/ui/uitest"
	"oncelog/doctor"
)

func TestPageShowsTheFindings(t *testing.T) {
	b := uitest.New(t, Register)
	var result doctor.Result
	b.JSON(path, &result)
	i := slices.IndexFunc(result.Findings,
		func(f doctor.Finding) bool { return f.Check == "address" })
	if i < 0 || result.Findings[i].Status != doctor.OK {
		t.Fatalf("%+v", result)
	}
	if page := b.Get(path); !strings.Contains(page, b.Addr+", and the node answers there") {
		t.Error(page)
	}
}
