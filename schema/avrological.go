package schema

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
)

// maxDigits bounds a decimal, whose conversion takes quadratic time. A longer one stays bytes.
const maxDigits = 2000

const day = 24 * time.Hour

// timeUnits has the logical types that count time.
var timeUnits = map[string]time.Duration{
	"date": day, "time-millis": time.Millisecond, "time-micros": time.Microsecond,
	"timestamp-millis": time.Millisecond, "local-timestamp-millis": time.Millisecond,
	"timestamp-micros": time.Microsecond, "local-timestamp-micros": time.Microsecond,
	"timestamp-nanos": time.Nanosecond, "local-timestamp-nanos": time.Nanosecond,
}

func (t *avroType) setLogical(node object) {
	valid := false
	name := get[string](node, "logicalType")
	switch name {
	case "decimal":
		t.precision = attribute(node, "precision", -1)
		t.scale = attribute(node, "scale", 0)
		fits := t.kind == "fixed" && t.size <= maxDigits/3 &&
			t.precision <= int(float64(8*t.size-1)*math.Log10(2))
		valid = (t.kind == "bytes" || fits) && t.precision > 0 && t.scale >= 0 &&
			t.scale <= min(t.precision, maxDigits/2)
	case "big-decimal":
		valid = t.kind == "bytes"
	case "uuid":
		valid = t.size == 16
	case "duration":
		valid = t.size == 12
	case "date", "time-millis":
		valid = t.kind == "int"
	default:
		valid = t.kind == "long" && timeUnits[name] != 0
	}
	if valid {
		t.logical = name
	}
}

func (t *avroType) describe() string {
	switch {
	case t.logical == "decimal":
		return fmt.Sprintf("decimal with %d digits, %d of them after the point",
			t.precision, t.scale)
	case t.logical == "" && t.kind == "bytes":
		return `string of bytes, \u0000 to \u00ff`
	}
	return cmp.Or(t.logical, t.name)
}

// showInteger shows a time as text, unless it is beyond what the text can express.
func (t *avroType) showInteger(n int64) any {
	unit := timeUnits[t.logical]
	var at time.Time
	switch {
	case unit == 0:
		return intTree(n)
	case strings.HasPrefix(t.logical, "time-"):
		if d := time.Duration(n) * unit; int64(d/unit) == n {
			return d.String()
		}
		return intTree(n)
	case unit == day:
		at = time.Unix(n*int64(day/time.Second), 0)
	default:
		perSecond := int64(time.Second / unit)
		at = time.Unix(n/perSecond, n%perSecond*int64(unit))
	}
	at = at.UTC()
	if at.Year() < 0 || at.Year() > 9999 {
		return intTree(n)
	}
	return at.Format(time.RFC3339Nano)
}

// readInteger is the inverse of showInteger. It drops digits that are finer than the unit.
func (t *avroType) readInteger(v any) (_ int64, ok bool) {
	text, isString := v.(string)
	unit := timeUnits[t.logical]
	if !isString || unit == 0 {
		digits, _ := v.(number)
		return parseInteger(string(digits))
	}
	if strings.HasPrefix(t.logical, "time-") {
		d, err := time.ParseDuration(text)
		return int64(d / unit), err == nil
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if unit == day {
		if err != nil {
			at, err = time.Parse(time.DateOnly, text)
		}
		_, offset := at.Zone()
		return at.Add(time.Duration(offset)*time.Second).Truncate(day).Unix() / 86400, err == nil
	}
	n := big.NewInt(at.Unix())
	n.Mul(n, big.NewInt(int64(time.Second/unit)))
	n.Add(n, big.NewInt(int64(at.Nanosecond())/int64(unit)))
	return n.Int64(), err == nil && n.IsInt64()
}

func (t *avroType) showBytes(data []byte) any {
	switch {
	case t.logical == "uuid":
		return uuid.UUID(data).String()
	case t.logical == "duration":
		return showDuration(data)
	case len(data) > maxDigits/3:
	case t.logical == "decimal":
		digits := decimalText(data, t.scale)
		if t.scale > 0 {
			return number(strings.TrimSuffix(strings.TrimRight(digits, "0"), "."))
		}
		return number(decimalText(data, 0))
	case t.logical == "big-decimal":
		d := avroDecoder{data: data}
		unscaled := d.take(d.long())
		scale := d.long()
		if d.err == nil && len(d.data) == 0 && scale >= -maxDigits/2 && scale <= maxDigits/2 {
			return number(decimalText(unscaled, int(scale)))
		}
	}
	runes := make([]rune, len(data)) // a character for each byte, as in Avro's JSON encoding
	for i, b := range data {
		runes[i] = rune(b)
	}
	return string(runes)
}

// readBytes is the inverse of showBytes.
func (t *avroType) readBytes(v any) (_ []byte, ok bool) {
	text, isString := v.(string)
	if digits, ok := v.(number); ok {
		text = string(digits)
	}
	switch {
	case t.logical == "uuid" && len(text) == 36:
		id, err := uuid.Parse(text)
		return id[:], err == nil
	case t.logical == "duration" && strings.HasPrefix(text, "P"):
		return readDuration(text)
	case strings.HasSuffix(t.logical, "decimal") && decimalSyntax.MatchString(text):
		return t.readDecimal(text)
	}
	data, ok := fromLatin1(text)
	return data, ok && isString
}

func fromLatin1(text string) (data []byte, ok bool) {
	for _, r := range text {
		if r > 0xff {
			return nil, false
		}
		data = append(data, byte(r))
	}
	return data, true
}

// decimalText formats a two's complement number, keeping its scale.
func decimalText(data []byte, scale int) string {
	n := new(big.Int).SetBytes(data)
	sign := ""
	if len(data) > 0 && data[0] >= 0x80 {
		n = n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), n)
		sign = "-"
	}
	switch {
	case scale == 0:
		return sign + n.String()
	case scale < 0:
		return fmt.Sprintf("%s%de%d", sign, n, -scale)
	}
	digits := fmt.Sprintf("%0*d", scale+1, n)
	return sign + digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
}

var decimalSyntax = regexp.MustCompile(`^(-?\d+)(?:\.(\d+))?(?:[eE]([-+]?\d{1,4}))?$`)

// parseDecimal returns n and scale such that text is n / 10^scale.
func parseDecimal(text string) (n *big.Int, scale int, ok bool) {
	parts := decimalSyntax.FindStringSubmatch(text)
	if parts == nil || len(text) > 2*maxDigits {
		return nil, 0, false
	}
	exponent, _ := strconv.Atoi(parts[3])
	n, _ = new(big.Int).SetString(parts[1]+parts[2], 10)
	return n, len(parts[2]) - exponent, true
}

// rescale multiplies n by 10^by, and reports whether the result is exact.
func rescale(n *big.Int, by int) bool {
	factor := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(by, -by))), nil)
	if by >= 0 {
		n.Mul(n, factor)
		return true
	}
	_, rest := n.QuoRem(n, factor, new(big.Int))
	return rest.Sign() == 0
}

// parseWhole parses a whole number, also in the forms 1.0 and 1e3.
func parseWhole(text string) (_ *big.Int, ok bool) {
	n, scale, ok := parseDecimal(text)
	return n, ok && rescale(n, -scale)
}

func parseInteger(text string) (_ int64, ok bool) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, true
	}
	if n, ok := parseWhole(text); ok {
		return n.Int64(), n.IsInt64()
	}
	return 0, false
}

func (t *avroType) readDecimal(text string) (_ []byte, ok bool) {
	n, scale, ok := parseDecimal(text)
	if !ok || t.logical == "decimal" &&
		(!rescale(n, t.scale-scale) || len(strings.TrimPrefix(n.String(), "-")) > t.precision) {
		return nil, false
	}
	size := max(t.size, n.BitLen()/8+1)
	if n.Sign() < 0 {
		size = max(t.size, new(big.Int).Not(n).BitLen()/8+1)
		n.Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	}
	data := n.FillBytes(make([]byte, size))
	if t.logical == "big-decimal" {
		data = binary.AppendVarint(appendSized(nil, data), int64(scale))
	}
	return data, true
}

// showDuration formats months, days and milliseconds as in ISO 8601.
func showDuration(data []byte) string {
	months := binary.LittleEndian.Uint32(data)
	days := binary.LittleEndian.Uint32(data[4:])
	millis := binary.LittleEndian.Uint32(data[8:])
	part := func(n uint32, unit string) string {
		if n == 0 {
			return ""
		}
		return fmt.Sprint(n, unit)
	}
	seconds := part(millis/1000%60, "S")
	if millis%1000 != 0 {
		seconds = fmt.Sprintf("%d.%03dS", millis/1000%60, millis%1000)
	}
	text := part(months/12, "Y") + part(months%12, "M") + part(days, "D") +
		"T" + part(millis/3600000, "H") + part(millis/60000%60, "M") + seconds
	return "P" + cmp.Or(strings.TrimSuffix(text, "T"), "0D")
}

var durationSyntax = regexp.MustCompile(
	`^P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d{1,3})?)S)?)?$`)

func readDuration(text string) (data []byte, ok bool) {
	parts := durationSyntax.FindStringSubmatch(text)
	if parts == nil {
		return nil, false
	}
	var n [7]float64 // exact within the range of the result
	for i := 1; i < len(n); i++ {
		n[i], _ = strconv.ParseFloat(parts[i], 64)
	}
	millis := math.Round(1000 * (3600*n[4] + 60*n[5] + n[6]))
	for _, sum := range []float64{12*n[1] + n[2], n[3], millis} {
		if sum > math.MaxUint32 {
			return nil, false
		}
		data = binary.LittleEndian.AppendUint32(data, uint32(sum))
	}
	return data, true
}
