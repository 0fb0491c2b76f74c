package config

import "testing"

func TestParseDiskBudget(t *testing.T) {
	for text, want := range map[string]DiskBudget{
		"": {}, " ": {}, "80%": {Percent: 80}, " 99.5 % ": {Percent: 99.5}, "100%": {Percent: 100},
		"16777216": {Bytes: 16 << 20}, "500GB": {Bytes: 500e9}, "500 g": {Bytes: 500e9},
		"1.5TiB": {Bytes: 3 << 39}, "64Mi": {Bytes: 64 << 20}, "20000kB": {Bytes: 20e6},
	} {
		if got, err := ParseDiskBudget(text); got != want || err != nil {
			t.Errorf("%q: %+v, %v, want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"80", "0.8", "0", "-1", "0%", "0.8%", "101%", "1MB", "80%GB", "GB", "1e12", "1,5GB", "NaN",
		"99999999PB", "500 gigs", "20000000iB",
	} {
		if got, err := ParseDiskBudget(text); err == nil {
			t.Errorf("%q: %+v, want an error", text, got)
		}
	}
}
