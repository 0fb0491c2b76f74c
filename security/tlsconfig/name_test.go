package tlsconfig

import (
	"encoding/hex"
	"strings"
	"testing"
)

func rows(name string) (all [][]string) {
	for line := range strings.Lines(fixture(name)) {
		all = append(all, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
	}
	return all
}

// The expected names were recorded from Java 17's X500Principal.
func TestNamesMatchJava(t *testing.T) {
	for _, row := range rows("java-names.tsv") {
		if got, err := distinguishedName(must(hex.DecodeString(row[0]))); err != nil ||
			got != row[1] {
			t.Errorf("%q, %v; want %q", got, err, row[1])
		}
	}
}

// The expected results were recorded from Kafka 4.4's SslPrincipalMapper.
func TestRulesMatchKafka(t *testing.T) {
	for _, row := range rows("kafka-rules.tsv") {
		got := "invalid"
		if rules, err := parseRules(row[0]); err == nil {
			name, err := mapName(rules, row[1])
			got = "=" + name
			if err != nil {
				got = "no match"
			}
		}
		if got != row[2] {
			t.Errorf("%q: %q", row, got)
		}
	}
}

func FuzzPrincipal(f *testing.F) {
	rules := rows("kafka-rules.tsv")
	for i, row := range rows("java-names.tsv") {
		f.Add(must(hex.DecodeString(row[0])), rules[2*i][0])
	}
	f.Fuzz(func(t *testing.T, der []byte, text string) {
		name, _ := distinguishedName(der)
		if strings.ContainsRune(name, 0) {
			t.Errorf("%q has an unescaped NUL", name)
		}
		if rules, err := parseRules(text); err == nil {
			_, _ = mapName(rules, name)
		}
	})
}
