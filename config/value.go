package config

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/java"
)

// value is a parsed value.
type value struct {
	text string // canonical
	i    int64  // Int, Short, Long; Boolean as 0 and 1
	f    float64
	list []string
}

// parse parses and validates s. Its behavior and error messages match Kafka's.
func (d *Def) parse(s string) (value, error) {
	v := value{text: strings.TrimSpace(s)}
	var err error
	switch d.Type {
	case Boolean:
		v.text = strings.ToLower(v.text)
		if v.text != "true" && v.text != "false" {
			return v, invalid(d.Name, s, "Expected value to be either true or false")
		}
		if v.text == "true" {
			v.i = 1
		}
	case Int, Short, Long:
		v.i, err = strconv.ParseInt(v.text, 10, d.bits())
		if err != nil {
			return v, invalid(d.Name, s, "Not a number of type "+d.Type.String())
		}
		v.text = strconv.FormatInt(v.i, 10)
	case Double:
		v.f, err = parseDouble(v.text)
		if err != nil {
			return v, invalid(d.Name, s, "Not a number of type DOUBLE")
		}
		v.text = java.FormatFloat(v.f, 64)
	case List:
		v.list = splitList(v.text, d.check.keepDuplicates)
		v.text = strings.Join(v.list, ",")
	case Class, Password:
		v.text = s
	}
	if d.check.check != nil {
		return v, d.check.check(d.Name, v)
	}
	return v, nil
}

func (d *Def) bits() int {
	switch d.Type {
	case Short:
		return 16
	case Int:
		return 32
	}
	return 64
}

// splitList splits s at commas and trims the elements. It drops duplicates unless keepDuplicates is
// set.
func splitList(s string, keepDuplicates bool) []string {
	if s == "" {
		return nil
	}
	var list []string
	for _, e := range strings.Split(s, ",") {
		e = strings.TrimSpace(e)
		if keepDuplicates || !slices.Contains(list, e) {
			list = append(list, e)
		}
	}
	return list
}

// parseDouble is like Java's Double.parseDouble.
func parseDouble(s string) (float64, error) {
	if strings.Contains(s, "_") || strings.EqualFold(strings.TrimLeft(s, "+-"), "inf") {
		return 0, strconv.ErrSyntax
	}
	n := len(s)
	if n > 1 && strings.ContainsRune("dDfF", rune(s[n-1])) && s[n-2] >= '.' && s[n-2] <= '9' {
		s = s[:n-1]
	}
	f, err := strconv.ParseFloat(s, 64)
	if errors.Is(err, strconv.ErrRange) {
		err = nil // Java returns infinity
	}
	return f, err
}

// number returns the value of any numeric type as a float64.
func (v value) number() float64 {
	if v.f != 0 {
		return v.f
	}
	return float64(v.i)
}
