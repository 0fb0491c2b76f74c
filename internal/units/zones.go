package units

import (
	"slices"
	"strings"
	"time"
)

// zoneNames lists the abbreviations of the tz database by their offsets. Some have several.
var zoneNames = map[string]string{
	"-11:00": "SST", "-10:00": "HST", "-09:00": "AKST HDT", "-08:00": "AKDT PST",
	"-07:00": "MST PDT", "-06:00": "CST MDT", "-05:00": "CDT CST EST", "-04:00": "AST CDT EDT",
	"-03:30": "NST", "-03:00": "ADT", "-02:30": "NDT", "+00:00": "GMT UTC WET Z",
	"+01:00": "BST CET IST MET WAT WEST", "+02:00": "CAT CEST EET IST MEST SAST",
	"+03:00": "EAT EEST IDT MSK", "+05:00": "PKT", "+05:30": "IST", "+07:00": "WIB",
	"+08:00": "AWST CST HKT PST WITA", "+09:00": "JST KST WIT", "+09:30": "ACST",
	"+10:00": "AEST ChST", "+10:30": "ACDT", "+11:00": "AEDT", "+12:00": "NZST", "+13:00": "NZDT",
}

// isNameOf reports whether name can stand for the offset of t.
func isNameOf(t time.Time, name string, local *time.Location) bool {
	_, offset := t.Zone()
	localName, localOffset := t.In(local).Zone()
	return name == localName && offset == localOffset ||
		slices.Contains(strings.Fields(zoneNames[t.Format("-07:00")]), name)
}
