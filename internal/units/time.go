package units

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ErrNotTime means that a text is neither a time nor an age.
var ErrNotTime = errors.New(
	"expected a time such as 2027-01-08T09:13:30Z, or an age such as 2h or 7d")

var errNoZone = errors.New("the time has no zone: add Z for UTC, or an offset such as +01:00")

// layouts are the forms of a date and a clock, without a zone. They are those of ISO 8601, psql and
// Python, of date(1) and git, of email, of systemd and of JavaScript. Go accepts a fraction after
// the seconds.
var layouts = []string{
	"2006-01-02", "2006-01-02 15", "2006-01-02 15:04", "2006-01-02 15:04:05",
	"Mon Jan 2 15:04:05 2006", "Mon Jan 2 3:04:05 PM 2006",
	"Mon 2 Jan 15:04:05 2006", "Mon 2 Jan 2006 3:04:05 PM",
	"Mon, 2 Jan 2006 15:04:05", "Mon 2 Jan 2006 15:04:05", "Mon 2006-01-02 15:04:05",
	"Mon Jan 2 2006 15:04:05",
}

const offsetSyntax = `([+-])([01]\d|2[0-3])(?::?([0-5]\d))?`

var (
	isoSeparator = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[Tt](\d)`)
	// clockOrOffset matches an offset that could be the next part of the clock, as in the output of
	// date +%F-%H or date +%FT%H-%M. A URL has a plus sign for a space.
	clockOrOffset = regexp.MustCompile(`\d{4}-\d\d-\d\d(?:` +
		`(?:[Tt\s]+\d\d?)?\s*-\d|` + // after the date or the hour
		`(?:\s*\+|[Tt\s]+\d\d?:\d\d-)\d\d(?:\s|$))`) // without minutes of its own
	// attachedZone matches a date or a clock that is followed directly by a zone.
	attachedZone = regexp.MustCompile(
		`^(\d{4}-\d\d-\d\d|\d\d?(?::[\d:.,]+)?)([Zz]|` + offsetSyntax + `)$`)
	offsetField = regexp.MustCompile(`^` + offsetSyntax + `$`)
	// gmtOffset matches JavaScript's form. A shorter one is refused, because POSIX inverts its
	// sign.
	gmtOffset = regexp.MustCompile(` GMT([+-]\d{4})$`)
	namesUTC  = regexp.MustCompile(`^:?(?:Etc/)?(?:(?:UTC|GMT)0?)?$`)
	// zoneSuffix matches the name that Java and JavaScript print after an offset.
	zoneSuffix = regexp.MustCompile(`(Z|[+-]\d\d:?\d\d)(?:\[[\w/+-]+\]| \(([^()]+)\))$`)
	zoneName   = regexp.MustCompile(`^(?:[A-Z]{1,5}|ChST)$`)
)

// These stand for a local zone that Go could not load. With TZ=UTC-9, date(1) calls the local zone
// UTC although it is not, so falseUTC also refuses that name.
var (
	unknownZone = time.FixedZone("unknown", 0)
	falseUTC    = time.FixedZone("unknown", 0)
)

// Local returns the local zone for [ParseTime], given the variable TZ. Go silently takes UTC for a
// value that it cannot load, such as the POSIX form JST-9, which date(1) does understand.
func Local(tz string) *time.Location {
	switch {
	case time.Local.String() != "UTC" || namesUTC.MatchString(tz):
		return time.Local
	case strings.Contains(tz, "UTC") || strings.Contains(tz, "GMT"):
		return falseUTC
	}
	return unknownZone
}

// ParseTime reads a moment: a date with an optional clock and zone, or an age such as 2h or -2h,
// which counts back from now. An earlier moment than 1970 yields 1970, so the result is never the
// zero time, which callers take for none.
//
// The location of now is the local zone. A time without a zone is accepted only if local time
// equals UTC at that moment, because v0.5.0 has read it as local in some commands and as UTC in
// others. A caller that has stated its zone passes now in UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if age := nanoseconds(strings.TrimPrefix(text, "-")); age != nil {
		millis := floor(age.Quo(age, big.NewRat(int64(time.Millisecond), 1)))
		if !millis.IsInt64() || millis.Int64() > now.UnixMilli() {
			return time.UnixMilli(0), nil
		}
		return time.UnixMilli(now.UnixMilli() - millis.Int64()), nil
	}
	t, zoned, err := parseDate(text, now.Location())
	if err == nil && !zoned {
		err = checkUnambiguous(t, now.Location())
	}
	switch {
	case err != nil:
		return time.Time{}, err
	case t.UnixMilli() < 0:
		return time.UnixMilli(0), nil
	}
	return t, nil
}

// checkUnambiguous returns an error unless the clock of t, which is in UTC, is also the local one.
func checkUnambiguous(t time.Time, zone *time.Location) error {
	if zone == unknownZone || zone == falseUTC {
		return errNoZone
	}
	const clock = "2006-01-02T15:04:05.999999999"
	if local := withZone(t, zone); !local.Equal(t) {
		return fmt.Errorf("the time has no zone: write %sZ for UTC, or %s for local time",
			t.Format(clock), local.Format(clock+"-07:00"))
	}
	return nil
}

// ParseZonedTime is like [ParseTime] for a time in a file, whose meaning must depend neither on the
// machine nor on the day. So the time needs a zone, and must not be an age.
func ParseZonedTime(text string) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339, text); err == nil { // This is the usual form, and fast.
		return t, nil
	}
	t, zoned, err := parseDate(strings.TrimSpace(text), time.UTC)
	if err == nil && !zoned {
		return time.Time{}, errNoZone
	}
	return t, err
}

// parseDate returns a time in UTC if the text has no zone.
func parseDate(text string, local *time.Location) (t time.Time, zoned bool, err error) {
	rest, offset, name := cutZone(text)
	isUTC := name == "Z" || name == "UTC" || name == "GMT"
	for _, layout := range layouts {
		t, err = time.Parse(layout, rest)
		if err == nil {
			break
		}
	}
	switch {
	case err != nil:
		return time.Time{}, false, ErrNotTime
	case clockOrOffset.MatchString(text):
		return time.Time{}, false, errors.New("the time is ambiguous, because its end may be a " +
			"zone or a part of the clock: write both in full, as in 2027-01-02T00:00-05:00")
	case offset != nil && name != "" && !isNameOf(withZone(t, offset), name, local):
		return time.Time{}, false, errors.New("the time has two zones: keep only one")
	case offset != nil:
		return withZone(t, offset), true, nil
	case name == "", name == "Z", isUTC && local != falseUTC:
		return t, name != "", nil
	}
	// Names such as CST and IST stand for several zones, so only the local zone's names count. Go
	// returns a made-up location for any other name.
	const named = "2006-01-02 15:04:05.999999999"
	t, err = time.ParseInLocation(named+" MST", t.Format(named)+" "+name, local)
	if inEffect, _ := t.Zone(); err != nil || t.Location() != local || inEffect != name {
		return time.Time{}, false, fmt.Errorf("the zone %s is not known to be the local zone at "+
			"that time: write its offset, such as +01:00", name)
	}
	return t, true, nil
}

// cutZone removes the first offset and the first name of a zone from a time, wherever they stand.
// It separates the other fields by single spaces.
func cutZone(text string) (rest string, offset *time.Location, name string) {
	suffix := zoneSuffix.FindStringSubmatch(text)
	text = gmtOffset.ReplaceAllString(zoneSuffix.ReplaceAllString(text, "$1"), " $1")
	var fields, kept []string
	for field := range strings.FieldsSeq(isoSeparator.ReplaceAllString(text, "$1 $2")) {
		if m := attachedZone.FindStringSubmatch(field); m != nil {
			fields = append(fields, m[1], strings.ToUpper(m[2]))
		} else {
			fields = append(fields, field)
		}
	}
	for _, field := range fields {
		m := offsetField.FindStringSubmatch(field)
		switch {
		case m != nil && offset == nil:
			hours, _ := strconv.Atoi(m[1] + m[2])
			minutes, _ := strconv.Atoi(m[1] + m[3]) // 0 if there are none
			offset = time.FixedZone("", 3600*hours+60*minutes)
		case zoneName.MatchString(field) && field != "AM" && field != "PM" && name == "":
			name = field
		default:
			kept = append(kept, field)
		}
	}
	if name == "" && suffix != nil && zoneName.MatchString(suffix[2]) {
		name = suffix[2]
	}
	return strings.Join(kept, " "), offset, name
}

// withZone returns the moment at which the clocks of a zone show the same as t.
func withZone(t time.Time, zone *time.Location) time.Time {
	year, month, day := t.Date()
	return time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), zone)
}

// DescribeTime returns a moment in UTC, followed by the local time if that differs.
func DescribeTime(t time.Time, local *time.Location) string {
	text := t.UTC().Format("2006-01-02T15:04:05.999Z")
	if _, offset := t.In(local).Zone(); offset != 0 {
		text += t.In(local).Format(" (2006-01-02 15:04:05 MST)")
	}
	return text
}
