package main

import (
	"testing"
	"time"
)

func TestParsePointTime(t *testing.T) {
	now := time.Date(2027, 1, 8, 12, 0, 0, 0, time.FixedZone("CET", 3600))
	for text, want := range map[string]string{
		"2h": "01-08 09:00:00", "7d": "01-01 11:00:00", "2027-01-05": "01-04 23:00:00",
		"2027-01-05 09:13": "01-05 08:13:00", "2027-01-05T09:13:30Z": "01-05 09:13:30",
		"2027-01-05 09:13:30.2 CET": "01-05 08:13:30", "2027-01-05 09:13:30 UTC": "01-05 09:13:30",
		"2027-01-05 09:13:30 PST": "", "2027": "", "soon": "",
	} {
		at, err := parseBackupTime(text, now)
		got := at.UTC().Format("01-02 15:04:05")
		if err != nil && want != "" || err == nil && got != want {
			t.Errorf("%q: %s, %v; want %q", text, got, err, want)
		}
	}
}
