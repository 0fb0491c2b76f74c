package java

import "testing"

// The expected values were produced by Java.
func TestFormatFloat(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0.0", 1: "1.0", 1.5: "1.5", 1e7: "1.0E7", 123456789: "1.23456789E8", 1e-3: "0.001",
		9.9e-4: "9.9E-4", 1e300: "1.0E300", -0.5: "-0.5", 100: "100.0",
	} {
		if got := FormatFloat(v, 64); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
}
