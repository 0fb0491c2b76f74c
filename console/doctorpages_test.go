package console_test

import (
	"slices"
	"strings"
	"testing"

	"oncelog/console/internal/doctorpages"
	"oncelog/console/ui/uitest"
	"oncelog/doctor"
)

const doctorPath = "/ui/doctor"

func TestDoctorPageShowsTheFindings(t *testing.T) {
	b := uitest.New(t, doctorpages.Register)
	var result doctor.Result
	b.JSON(doctorPath, &result)
	i := slices.IndexFunc(result.Findings,
		func(f doctor.Finding) bool { return f.Check == "address" })
	if i < 0 || result.Findings[i].Status != doctor.OK {
		t.Fatalf("%+v", result)
	}
	if page := b.Get(doctorPath); !strings.Contains(page, b.Addr+", and the node answers there") {
		t.Error(page)
	}
}
