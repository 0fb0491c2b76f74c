package java

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
)

// FormatFloat formats f as Double.toString (64 bits) or Float.toString (32 bits) does.
func FormatFloat(f float64, bits int) string {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return strings.NewReplacer("+", "", "Inf", "Infinity").Replace(fmt.Sprint(f))
	}
	format := byte('E')
	if abs := math.Abs(f); abs == 0 || abs >= 1e-3 && abs < 1e7 {
		format = 'f'
	}
	s, exponent, scientific := strings.Cut(strconv.FormatFloat(f, format, -1, bits), "E")
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	if scientific {
		n, _ := strconv.Atoi(exponent)
		s += "E" + strconv.Itoa(n)
	}
	return s
}

// SortByBucket sorts keys by their bucket in a HashMap that has grown to hold size entries. Keys in
// the same bucket keep their order.
func SortByBucket(keys []string, size int) {
	buckets := 16
	for size > buckets*3/4 {
		buckets *= 2
	}
	bucket := func(s string) int {
		var h uint32
		for _, unit := range utf16.Encode([]rune(s)) {
			h = 31*h + uint32(unit)
		}
		return int(h^h>>16) & (buckets - 1)
	}
	slices.SortStableFunc(keys, func(a, b string) int { return bucket(a) - bucket(b) })
}
