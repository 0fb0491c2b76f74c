package units

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestDurations(t *testing.T) {
	for text, want := range map[string]string{
		"0": "0s", "250ms": "250ms", "1h30m": "1h30m0s", "1h 30m": "1h30m0s", "1.5d": "36h0m0s",
		"1w": "168h0m0s", "-7d": "-168h0m0s", "1d12h": "36h0m0s", " 2 d ": "48h0m0s", "5us": "5µs",
		"": "", "7": "", "1M": "", "d": "", "1d-1h": "", "1y": "", "999999w": "", "1dx": "",
	} {
		d, err := ParseDuration(text)
		if (err != nil) != (want == "") || err == nil && d.String() != want {
			t.Errorf("%q: %v, %v; want %q", text, d, err, want)
		}
	}
	for text, want := range map[string]int64{
		"1.5s": 1500, "999999w": 604799395200000, "0.5ms": -1, "-1s": -1, "99999999999999999w": -1,
	} {
		if n, err := ParseMillis(text); (err != nil) != (want < 0) || err == nil && n != want {
			t.Errorf("%q: %d ms, %v; want %d", text, n, err, want)
		}
	}
}

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"4096": 4096, "10B": 10, "500MB": 500e6, "500 mb": 500e6, "1k": 1000, "1.5GiB": 3 << 29,
		"2Ti": 2 << 40, "0.0001KiB": 0,
		"": -1, "1.5": -1, "-1": -1, "1iB": -1, "1,000": -1, "9999999PB": -1, "1e3": -1,
	} {
		if n, err := ParseSize(text); (err != nil) != (want < 0) || err == nil && n != want {
			t.Errorf("%q: %d, %v; want %d", text, n, err, want)
		}
	}
}

func zone(t *testing.T, name string) *time.Location {
	l, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Each text is one moment as a program prints it, and means the same in every zone.
func TestTimesAsProgramsPrintThem(t *testing.T) {
	want := time.Date(2027, 1, 2, 21, 5, 36, 0, time.UTC)
	for program, text := range map[string]string{
		"RFC 3339":           "2027-01-02T21:05:36Z",
		"lower case":         "2027-01-02t21:05:36z",
		"date -u":            "Sat Jan  2 21:05:36 UTC 2027",
		"date in en_US":      "Sat Jan  2 09:05:36 PM UTC 2027",
		"date in glibc 2.29": "Sat 02 Jan 2027 09:05:36 PM UTC",
		"date in en_GB":      "Sat  2 Jan 21:05:36 GMT 2027",
		"date in Istanbul":   "Sun Jan  3 00:05:36 +03 2027",
		"date -R":            "Sat, 02 Jan 2027 22:05:36 +0100",
		"date -Ins":          "2027-01-02T22:05:36,000000000+01:00",
		"date +%FT%T%z":      "2027-01-02T22:05:36+0100",
		"psql":               "2027-01-02 22:05:36.000+01",
		"psql in India":      "2027-01-03 02:35:36+05:30",
		"git log":            "Sat Jan 2 13:05:36 2027 -0800",
		"git --date=iso":     "2027-01-02 17:35:36 -0330",
		"git --date=rfc":     "Sat, 2 Jan 2027 22:05:36 +0100",
		"Python":             "2027-01-02 22:05:36.000000+01:00",
		"Go":                 "2027-01-02 22:05:36 +0100 CET",
		"Java":               "2027-01-02T22:05:36+01:00[Europe/Berlin]",
		"JavaScript":         "Sat Jan 02 2027 22:05:36 GMT+0100 (Central European Standard Time)",
		"journalctl":         "Sat 2027-01-02 21:05:36 UTC",
		"less than an hour":  "2027-01-02T20:35:36-00:30",
	} {
		for _, local := range []*time.Location{time.UTC, zone(t, "Asia/Tokyo")} {
			if got, err := ParseTime(text, want.In(local)); err != nil || !got.Equal(want) {
				t.Errorf("%s in %v: %v, %v", program, local, got, err)
			}
		}
		if got, err := ParseZonedTime(text); err != nil || !got.Equal(want) {
			t.Errorf("%s in a file: %v, %v", program, got, err)
		}
	}
}

func TestTimesThatDependOnTheMachine(t *testing.T) {
	now := time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ zone, text, want string }{
		{"UTC", "2h", "2027-01-08T10:00:00Z"},
		{"Asia/Tokyo", "-1w", "2027-01-01T12:00:00Z"},
		{"UTC", "99999999999999999w", "1970-01-01T00:00:00Z"},
		{"UTC", "2027-01-05", "2027-01-05T00:00:00Z"},
		{"Asia/Tokyo", "2027-01-05+01:00", "2027-01-04T23:00:00Z"},
		{"Asia/Tokyo", "2027-01-05T09+00:00", "2027-01-05T09:00:00Z"},
		{"Europe/London", "2027-01-05 09:13", "2027-01-05T09:13:00Z"},
		{"Europe/London", "2027-07-05 09:13", "write 2027-07-05T09:13:00Z for UTC, or " +
			"2027-07-05T09:13:00+01:00 for local time"},
		{"Asia/Tokyo", "2027-01-01T09:45", "the time has no zone"},
		{"America/New_York", "2027-01-01", "the time has no zone"},
		{"Europe/Berlin", "Tue Jan  5 09:13:30 CET 2027", "2027-01-05T08:13:30Z"},
		{"Europe/Berlin", "2027-01-05 09:13:30 PST",
			"the zone PST is not known to be the local zone"},
		{"UTC", "2027-01-05 09:13:30 CET", "the zone CET is not known to be the local zone"},
		{"Europe/Dublin", "2027-01-02 10:00:00 IST", "the zone IST is not known"},
		{"Pacific/Guam", "Tue Jan  5 19:13:30 ChST 2027", "2027-01-05T09:13:30Z"},
		{"UTC", "0001-01-01T00:00:00Z", "1970-01-01T00:00:00Z"},
		{"UTC", "2027-01-05 09:13 GMT+1", "expected a time"},
		{"UTC", "2027-01-03 05:00 (JST)", "expected a time"},
		{"UTC", "2027-01-03T05:00[Asia/Tokyo]", "expected a time"},
		{"UTC", "2027-01-03 05:00 (+09:00)", "expected a time"},
		{"Asia/Tokyo", "2027-01-03-06", "the time is ambiguous"},
		{"Asia/Tokyo", "2027-01-03-06:30", "the time is ambiguous"},
		{"Asia/Tokyo", "2027-01-03-0630", "the time is ambiguous"},
		{"UTC", "2027-01-02T10-05", "the time is ambiguous"},
		{"UTC", "2027-01-02 10-05", "the time is ambiguous"},
		{"UTC", "2027-01-02 9-0530", "the time is ambiguous"},
		{"UTC", "2027-01-02t10-05:30", "the time is ambiguous"},
		{"UTC", "2027-01-02 10 -05", "the time is ambiguous"},
		{"UTC", "2027-01-02 10:15-20", "the time is ambiguous"},
		{"UTC", "2027-01-02 -10", "the time is ambiguous"},
		{"UTC", "2027-01-02 -10:15", "the time is ambiguous"},
		{"UTC", "2027-01-02+10", "the time is ambiguous"},
		{"UTC", "2027-01-02T10:15-05:00", "2027-01-02T15:15:00Z"},
		{"UTC", "2027-01-02T10:15-0500", "2027-01-02T15:15:00Z"},
		{"UTC", "2027-01-02 10:15 -05", "2027-01-02T15:15:00Z"},
		{"UTC", "2027-01-02 10:15:00-05", "2027-01-02T15:15:00Z"},
		{"UTC", "2027-01-02T10:00:00Z +05:00", "the time has two zones"},
		{"UTC", "2027-01-02 10:00 +01:00 PST", "the time has two zones"},
		{"UTC", "2027-01-02 10:00 +01:00 (PST)", "the time has two zones"},
		{"UTC", "2027-01-02 10:00 +01:00 XYZ", "the time has two zones"},
		{"Europe/Berlin", "2027-01-02 10:00 +02:00 CET", "the time has two zones"},
		{"UTC", "2027-01-02 10:00 -08:00 PST", "2027-01-02T18:00:00Z"},
		{"UTC", "2027-01-02 10:00 +0800 PST", "2027-01-02T02:00:00Z"},
		{"UTC", "Sat, 2 Jan 2027 10:00:00 -0800 (PST)", "2027-01-02T18:00:00Z"},
		{"Europe/Moscow", "2010-07-02 10:00:00 +0400 MSD", "2010-07-02T06:00:00Z"},
		{"UTC", "2027-01-02 10:00:00 +0000 UTC", "2027-01-02T10:00:00Z"},
		{"UTC", "+2h", "expected a time"},
		{"UTC", "2027", "expected a time"},
		{"UTC", "0", "expected a time"},
		{"UTC", "2027-02-30", "expected a time"},
		{"UTC", "2027-01-05 09:13 +01 +02", "expected a time"},
	} {
		at, err := ParseTime(c.text, now.In(zone(t, c.zone)))
		got := at.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q in %s: %s; want %s", c.text, c.zone, got, c.want)
		}
	}
	if at, err := ParseTime("Tue Jan  5 09:13:30 UTC 2027", now.In(falseUTC)); err == nil {
		t.Errorf("with TZ=UTC-9, the output of date is %v", at)
	}
	for _, text := range []string{"2027-01-05 09:13", "2h"} {
		if at, err := ParseZonedTime(text); err == nil {
			t.Errorf("%q in a file is %v", text, at)
		}
	}
}

// What Go's own parsers accept keeps its meaning, and nothing that is accepted is negative. So a
// time before 1970 yields 1970.
func FuzzParse(f *testing.F) {
	for _, text := range []string{
		"1h30m", "1.5GiB", "2027-01-02T22:05:36.5+01:00", "0000-01-01T0:00:35+02:00",
		"1970-01-01T00:59:59.9995+01:00",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := ParseSize(text); err == nil && n < 0 {
			t.Errorf("%q is %d bytes", text, n)
		}
		millis, err := ParseMillis(text)
		d, failed := ParseDuration(text)
		if err == nil &&
			(millis < 0 || failed == nil && d.Round(time.Millisecond).Milliseconds() != millis) {
			t.Errorf("%q is %d ms, and %v", text, millis, d)
		}
		if back, _ := ParseMillis(FormatMillis(millis)); back != millis {
			t.Errorf("%q is shown as %s", text, FormatMillis(millis))
		}
		got, err := ParseTime(text, time.Now().UTC())
		want, failed := time.Parse(time.RFC3339, text)
		if want.Before(time.Unix(0, 0)) {
			want = time.Unix(0, 0)
		}
		if err == nil && failed == nil && !got.Equal(want) {
			t.Errorf("%q is %v", text, got)
		}
	})
}
