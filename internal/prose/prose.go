package prose

import (
	"fmt"
	"strings"
)

// Count returns a number with its noun, such as "1 topic" or "2 topics".
func Count[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// Bytes returns a size in binary units, such as "1.5 GiB".
func Bytes(n int64) string {
	if n < 1024 {
		return fmt.Sprint(n, " B")
	}
	size := float64(n) / 1024
	unit := 0
	for ; size >= 1023.95; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unit])
}

// Abridge lists the first few names.
func Abridge(names []string) string {
	const shown = 4
	text := Visible(strings.Join(names[:min(len(names), shown)], ", "))
	if len(names) > shown {
		text += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return text
}

// Wrap breaks text into lines of 100 columns that are indented to the width of prefix.
func Wrap(prefix, text string) string {
	const width = 100
	var b strings.Builder
	b.WriteString(prefix)
	column := len(prefix)
	for i, word := range strings.Split(text, " ") {
		if i > 0 && column+1+len(word) > width {
			b.WriteString("\n" + strings.Repeat(" ", len(prefix)))
			column = len(prefix)
		} else if i > 0 {
			b.WriteByte(' ')
			column++
		}
		b.WriteString(word)
		column += len(word)
	}
	return b.String()
}
