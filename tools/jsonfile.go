package tools

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"unicode/utf8"

	"oncelog/config"
)

// maxJSONBytes holds a plan for 200,000 partitions, with their log directories.
const maxJSONBytes = 64 << 20

// readJSON decodes a file in any encoding of config.DecodeText. An error names the place.
func readJSON(name string, into any) error {
	f, err := os.Open(config.ExpandHome(name))
	if err != nil {
		return err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxJSONBytes+1))
	if err != nil {
		return err
	}
	if len(raw) > maxJSONBytes {
		return fmt.Errorf("%s is larger than %d MiB", name, maxJSONBytes>>20)
	}
	if err := decodeJSON(config.DecodeText(raw), into); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func decodeJSON(text string, into any) error {
	if strings.TrimSpace(text) == "" {
		return errors.New("the file is empty")
	}
	if strings.HasPrefix(text, "Current partition replica assignment") {
		return errors.New("it has the tool's whole output: keep only one line of JSON")
	}
	err := json.Unmarshal([]byte(text), into)
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		_, size := utf8.DecodeLastRuneInString(text[:e.Offset]) // Offset follows the mistake.
		at := int(e.Offset) - size
		return fmt.Errorf("%s: %s", placeIn(text, at), syntaxProblem(text, at, e))
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		want := map[reflect.Kind]string{
			reflect.Int32: "a whole number without quotes", reflect.String: "a string in quotes",
			reflect.Slice: "a list in [ ]", reflect.Struct: "an object in { }",
		}[e.Type.Kind()]
		return fmt.Errorf("%s: expected %s, found a JSON %.40s",
			placeIn(text, max(int(e.Offset)-1, 0)), want, e.Value)
	}
	return err
}

func placeIn(text string, at int) string {
	before := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text[:min(at, len(text))])
	line := before[strings.LastIndex(before, "\n")+1:]
	return fmt.Sprintf("line %d, column %d",
		strings.Count(before, "\n")+1, utf8.RuneCountInString(line)+1)
}

// syntaxProblem names the mistakes of files that were typed, or pasted from a page.
func syntaxProblem(text string, at int, err error) string {
	switch r, _ := utf8.DecodeRuneInString(text[min(at, len(text)):]); {
	case strings.Contains(err.Error(), "unexpected end"):
		return "the file ends before its last bracket"
	case strings.ContainsRune("'‘’“”„", r):
		return fmt.Sprintf(`JSON needs the quote ", not %c`, r)
	case r == '/' || r == '#':
		return "JSON has no comments"
	case (r == ']' || r == '}') && strings.HasSuffix(strings.TrimSpace(text[:at]), ","):
		return "remove the comma before the bracket"
	case r >= utf8.RuneSelf:
		return fmt.Sprintf("remove the character %U", r)
	}
	return err.Error()
}
