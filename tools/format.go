package tools

import (
	"fmt"
	"slices"
	"strings"
)

func joinIDs(ids []int32) string {
	return strings.Join(mapSlice(ids, func(id int32) string { return fmt.Sprint(id) }), ",")
}

func orNull(s *string) string {
	if s == nil {
		return "null"
	}
	return *s
}

// joinAsHashMap joins key=value pairs in the order in which a Java HashMap of the given size
// iterates over them. Kafka prints settings that way, and scripts compare whole lines.
func joinAsHashMap(pairs []string, size int, separator string) string {
	buckets := 1
	for size > buckets*3/4 {
		buckets *= 2
	}
	bucket := func(pair string) int {
		key, _, _ := strings.Cut(pair, "=")
		var h uint32
		for _, r := range key {
			h = 31*h + uint32(r)
		}
		return int(h^h>>16) & (buckets - 1)
	}
	slices.SortStableFunc(pairs, func(a, b string) int { return bucket(a) - bucket(b) })
	return strings.Join(pairs, separator)
}

// column is a column of a table. It grows to fit its cells, unless its width is 0.
type column struct {
	title string
	width int // the minimum; negative hides the column
}

// widthIf returns the width of a column that is shown only on a condition.
func widthIf(shown bool, width int) int {
	if shown {
		return width
	}
	return -1
}

// printTable prints the titles and the rows. A row may omit cells at its end.
func (c *command) printTable(separator string, columns []column, rows [][]any) {
	rows = slices.Insert(rows, 0, mapSlice(columns, func(col column) any { return col.title }))
	for _, row := range rows {
		for i, cell := range row {
			if columns[i].width > 0 {
				columns[i].width = max(columns[i].width, len(c.sprintf("%v", cell)))
			}
		}
	}
	for _, row := range rows {
		var cells []string
		for i, col := range columns {
			if i == len(row) {
				row = append(row, "")
			}
			if col.width >= 0 {
				cells = append(cells, fmt.Sprintf("%-*s", col.width, c.sprintf("%v", row[i])))
			}
		}
		fmt.Fprintln(c.stdout, strings.Join(cells, separator))
	}
}
