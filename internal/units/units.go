package units

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Day and Week ignore daylight saving time.
const (
	Day  = 24 * time.Hour
	Week = 7 * Day
)

// durationUnits are in lower case, so that 1M is refused and not taken for a minute.
var durationUnits = map[string]time.Duration{
	"w": Week, "d": Day, "h": time.Hour, "m": time.Minute, "s": time.Second,
	"ms": time.Millisecond, "us": time.Microsecond, "µs": time.Microsecond,
	"μs": time.Microsecond, "ns": time.Nanosecond,
}

const decimal = `(\d{1,19}(?:\.\d{0,19})?|\.\d{1,19})`

var (
	durationPart = regexp.MustCompile(`^` + decimal + ` *([mnuµμ]s|[smhdw]) *`)
	sizeSyntax   = regexp.MustCompile(`^` + decimal + ` *(?:([KMGTP])(I)?)?B?$`)

	errDuration = errors.New("expected a duration such as 250ms, 90s, 1h30m or 7d")
	errSize     = errors.New("expected a size such as 4096, 500MB or 1GiB")
)

// nanoseconds returns the exact value of a duration without a sign, or nil.
func nanoseconds(text string) *big.Rat {
	sum := new(big.Rat)
	for {
		m := durationPart.FindStringSubmatch(text)
		if m == nil {
			return nil
		}
		sum.Add(sum, scale(m[1], int64(durationUnits[m[2]])))
		text = text[len(m[0]):]
		if text == "" {
			return sum
		}
	}
}

func scale(number string, unit int64) *big.Rat {
	n, _ := new(big.Rat).SetString(number) // The patterns admit only decimals.
	return n.Mul(n, big.NewRat(unit, 1))
}

func floor(r *big.Rat) *big.Int { return new(big.Int).Quo(r.Num(), r.Denom()) }

// ParseDuration is like [time.ParseDuration], and also takes the units d and w.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	unsigned, negative := strings.CutPrefix(text, "-")
	exact := nanoseconds(unsigned)
	if exact == nil || !floor(exact).IsInt64() {
		return 0, errDuration
	}
	d := time.Duration(floor(exact).Int64())
	if negative {
		return -d, nil
	}
	return d, nil
}

// ParseMillis reads a duration for a setting. The duration must be a whole number of milliseconds
// without a sign, and may exceed the range of [time.Duration].
func ParseMillis(text string) (int64, error) {
	exact := nanoseconds(strings.TrimSpace(text))
	if exact == nil {
		return 0, errDuration
	}
	exact.Quo(exact, big.NewRat(int64(time.Millisecond), 1))
	if !exact.IsInt() || !exact.Num().IsInt64() {
		return 0, errDuration
	}
	return exact.Num().Int64(), nil
}

// FormatMillis returns a positive duration as [ParseMillis] reads it. Its largest unit is the day,
// in which people count a retention.
func FormatMillis(millis int64) (text string) {
	for _, name := range []string{"d", "h", "m", "s", "ms"} {
		if unit := durationUnits[name].Milliseconds(); millis >= unit {
			text += strconv.FormatInt(millis/unit, 10) + name
			millis %= unit
		}
	}
	return text
}

// ParseSize reads a number of bytes. The units K to P are powers of 1000, and Ki to Pi are powers
// of 1024. A unit may be in any case and may end in B. A fraction of a unit is rounded down to a
// byte.
func ParseSize(text string) (int64, error) {
	m := sizeSyntax.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if m == nil {
		return 0, errSize
	}
	base := int64(1000)
	if m[3] != "" {
		base = 1024
	}
	unit := int64(1)
	for range strings.Index(" KMGTP", m[2]) {
		unit *= base
	}
	exact := scale(m[1], unit)
	if !floor(exact).IsInt64() || unit == 1 && !exact.IsInt() {
		return 0, errSize
	}
	return floor(exact).Int64(), nil
}
