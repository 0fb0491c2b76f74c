package spelling

import "strings"

// Nearest returns the candidate that word is probably a misspelling of, or "" if none is close.
func Nearest(word string, candidates []string) string {
	word = strings.ToLower(word)
	best := ""
	limit := min(1+len(word)/4, 5)
	for _, c := range candidates {
		if len(c) > len(word)+limit || len(word) > len(c)+limit {
			continue
		}
		d := editDistance(word, strings.ToLower(c))
		if d < limit || d == limit && (best == "" || c < best) {
			best = c
			limit = d
		}
	}
	return best
}

// editDistance returns the Levenshtein distance of a and b, in bytes.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0]++
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// Hint returns the end of a sentence that suggests the nearest candidate, or "".
func Hint(word string, candidates []string) string {
	if meant := Nearest(word, candidates); meant != "" {
		return ", did you mean " + meant + "?"
	}
	return ""
}
