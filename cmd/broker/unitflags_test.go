package main

import (
	"strings"
	"testing"
)

func TestEveryCommandReadsAndPrintsTheSameMoment(t *testing.T) {
	u := newUser(t, 1, "orders")
	bucket := "file:" + t.TempDir()
	for _, line := range []string{
		"consume orders --from", "consume orders --until", "topic trim orders --dry-run --before",
		"groups move billing --topic orders --to", "restore --topic orders --at",
		"restore " + bucket + " --dry-run --at", "backup list " + bucket + " --at",
		"backup verify " + bucket + " --at", "backup remove old " + bucket + " --before",
	} {
		words := strings.Fields(line)
		flag := words[len(words)-1]
		if !strings.Contains(line, bucket) {
			words = append(words[:len(words)-1], "-b", u.Addrs[0], flag)
		}
		for text, want := range map[string]string{
			"2020-01-01T10:45+0100":         " is 2020-01-01T09:45:00Z",
			"Wed Jan 1 01:45:00 2020 -0800": " is 2020-01-01T09:45:00Z",
			"2020-01-01 18:45:00.25+09":     " is 2020-01-01T09:45:00.25Z",
			"9999w":                         " is 1970-01-01T00:00:00Z",
			"-99999d":                       " is 1970-01-01T00:00:00Z",
		} {
			var notes strings.Builder
			p := &process{stdout: new(strings.Builder), stderr: &notes}
			p.run(append(words, text))
			if !strings.HasPrefix(notes.String(), flag+want) {
				t.Errorf("%s %s: %s", line, text, &notes)
			}
		}
	}
}

func TestDurationsAndSizesTakeUnits(t *testing.T) {
	u := newUser(t, 1, "orders")
	u.run("a\n", "produce orders --transaction --timeout 0.5d", 1, "transaction.max.timeout.ms")
	u.run("", "explain topic orders --patience 1M", 2, "expected a duration such as")
	u.run("", "bench --record-bytes 1XB", 2, "expected a size such as")
}
