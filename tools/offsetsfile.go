package tools

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"oncelog/config"
	"oncelog/internal/kclient"
)

// offsetColumns is the layout of a file without a header. The group is optional.
var offsetColumns = []string{"group", "topic", "partition", "offset"}

// readResetFile returns a group's offsets from a table, also as a spreadsheet saves it.
func readResetFile(name, group string) (resetPlan, error) {
	raw, err := os.ReadFile(config.ExpandHome(name))
	if err != nil {
		return nil, err
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x1a", "", "\ufeff", "").
		Replace(config.DecodeText(raw))
	var likeliest *lineError
	for _, separator := range ",;\t| " {
		positions, err := parseOffsets(text, separator, group)
		if err == nil {
			return positions, nil
		}
		if likeliest == nil || err.cells > likeliest.cells {
			likeliest = err
		}
	}
	return nil, likeliest
}

type lineError struct {
	error
	cells int // the most that a line has had so far
}

func parseOffsets(text string, separator rune, group string) (resetPlan, *lineError) {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma = separator
	r.FieldsPerRecord = -1
	r.TrimLeadingSpace = separator != '\t'
	t := offsetTable{group: group, positions: resetPlan{}}
	var title error // of an invalid first line; dropped if a header follows
	for cells := 0; ; {
		row, err := r.Read()
		if errors.Is(err, io.EOF) && title == nil {
			return t.positions, nil
		}
		if err != nil && title != nil {
			return nil, &lineError{title, cells}
		}
		if err != nil {
			return nil, &lineError{err, cells}
		}
		for len(row) > 0 && strings.TrimSpace(row[len(row)-1]) == "" {
			row = row[:len(row)-1]
		}
		cells = max(cells, len(row))
		if len(row) == 0 || strings.HasPrefix(row[0], "sep=") && len(row) == 1 {
			continue
		}
		if t.readHeader(row) {
			title = nil
			continue
		}
		err = t.readRow(row)
		if err == nil && title == nil ||
			err != nil && strings.HasPrefix(row[0], "#") {
			continue
		}
		line, _ := r.FieldPos(0)
		if title == nil {
			title = fmt.Errorf("line %d: '%s' %w", line, strings.Join(row, string(separator)), err)
		}
		// A row with a numeric column is data, not a title.
		isNumber := func(cell string) bool { return validValue("LONG", strings.TrimSpace(cell)) }
		isData := len(row) > 2 && separator != ' ' && slices.ContainsFunc(row[1:], isNumber)
		if t.rows > 0 || t.header != nil || isData {
			return nil, &lineError{title, cells}
		}
	}
}

type offsetTable struct {
	group     string
	header    []string // nil without one
	rows      int      // the number of valid rows
	width     int      // of the last valid row
	positions resetPlan
}

// readHeader reports whether a row names the columns. They may be in any order, and among others.
func (t *offsetTable) readHeader(row []string) bool {
	names := mapSlice(row, func(cell string) string {
		name := strings.NewReplacer(" ", "", "_", "", "-", "", "#", "").
			Replace(strings.ToLower(cell))
		if strings.Contains(name, "group") { // ignoring this column would apply others' offsets
			return "group"
		}
		name = strings.TrimPrefix(strings.TrimSpace(name), "new")
		return strings.TrimSuffix(strings.TrimSuffix(name, "id"), "name")
	})
	for _, column := range offsetColumns[1:] {
		if i := slices.Index(names, column); i < 0 || slices.Contains(names[i+1:], column) {
			return false
		}
	}
	if i := slices.Index(names, "group"); i >= 0 && slices.Contains(names[i+1:], "group") {
		return false
	}
	t.header = names
	return true
}

func (t *offsetTable) readRow(row []string) error {
	header := t.header
	if header == nil && (len(row) == 3 || len(row) == 4) {
		header = offsetColumns[len(offsetColumns)-len(row):]
	}
	cell := func(column string) string {
		if i := slices.Index(header, column); i >= 0 && i < len(row) {
			return row[i]
		}
		return ""
	}
	number := func(column string, bits int) (int64, bool) {
		// A data frame writes 7.0. In 7.000 the point may separate thousands.
		digits := strings.TrimSuffix(strings.TrimSpace(cell(column)), ".0")
		n, err := strconv.ParseInt(digits, 10, bits)
		return n, err == nil
	}
	index, indexOK := number("partition", 32)
	offset, offsetOK := number("offset", 64)
	p := kclient.PartitionOf(strings.TrimSpace(cell("topic")), int32(index))
	// In "t,0,1,000" the offset has been split, and the partition is not a topic.
	if t.rows > 0 && t.header == nil && len(row) != t.width || len(row) > len(header) ||
		!indexOK || !offsetOK || p.Topic == "" || strings.HasPrefix(p.Topic, "#") {
		return errors.New("is not [GROUP,]TOPIC,PARTITION,OFFSET with whole numbers")
	}
	if slices.Contains(header, "group") && cell("group") == "" && t.group != "" {
		return errors.New("has an empty cell for the group")
	}
	if t.header == nil && len(row) == 4 && strings.HasPrefix(cell("offset"), "0") &&
		len(cell("offset")) == 3 {
		return errors.New("seems to have a comma within its offset")
	}
	t.rows++
	t.width = len(row)
	if id := cell("group"); slices.Contains(header, "group") && id != t.group &&
		strings.TrimSpace(id) != t.group {
		return nil
	}
	if old, ok := t.positions[p]; ok && old != offset {
		return fmt.Errorf("contradicts the earlier offset %d of %s", old, p)
	}
	t.positions[p] = offset
	return nil
}
