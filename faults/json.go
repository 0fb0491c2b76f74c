package faults

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"oncelog/internal/spelling"
	"oncelog/internal/units"
)

// fields holds a JSON object whose values are strings, numbers or booleans, each as text.
type fields map[string]string

func readFields(body io.Reader) (fields, error) {
	const example = `send one JSON object, such as {"api":"Produce","error":"NOT_ENOUGH_REPLICAS"}`
	text, err := io.ReadAll(body)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, statusError{http.StatusRequestEntityTooLarge,
			fmt.Errorf("the body has more than %d bytes", maxBodyBytes)}
	}
	if err != nil {
		return nil, err
	}
	var values map[string]json.RawMessage
	err = json.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &values)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return nil, fmt.Errorf("the body is not JSON in UTF-8 (%v): %s", syntax, example)
	}
	if err != nil {
		return nil, errors.New(example)
	}
	f := fields{}
	for name, raw := range values {
		value := string(raw)
		switch raw[0] {
		case '{', '[':
			return nil, fmt.Errorf("%.80q takes one value: send a request for each", name)
		case 'n':
			continue
		case '"':
			_ = json.Unmarshal(raw, &value) // The JSON has been checked.
		}
		f[name] = value
	}
	return f, nil
}

// only returns an error if f has any other field.
func (f fields) only(names ...string) error {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if !slices.Contains(names, name) {
			return fmt.Errorf("unknown field %.80q%s; the fields are %s", name,
				strings.TrimSuffix(spelling.Hint(name, names), "?"), strings.Join(names, ", "))
		}
	}
	return nil
}

func parseRule(f fields) (r Rule, err error) {
	if err := f.only("api", "clientId", "topic", "group", "transactionalId", "count", "error",
		"delay", "cut", "after"); err != nil {
		return r, err
	}
	r = Rule{
		API: f["api"], ClientID: f["clientId"], Topic: f["topic"], Group: f["group"],
		TransactionalID: f["transactionalId"], Cut: f["cut"] == "true", After: f["after"] == "true",
	}
	for _, name := range []string{"cut", "after"} {
		if text, ok := f[name]; ok && text != "true" && text != "false" {
			return r, fmt.Errorf("%q is true or false, not %.80q", name, text)
		}
	}
	if text, ok := f["count"]; ok {
		r.Count, err = strconv.Atoi(text)
		if err != nil || r.Count == 0 {
			return r, errors.New("count must be positive, or -1 for all requests")
		}
	}
	if text, ok := f["delay"]; ok {
		r.Delay, err = parseDuration("delay", text)
		if err != nil {
			return r, err
		}
	}
	if text, ok := f["error"]; ok {
		r.Error, err = parseError(text)
	}
	return r, err
}

func parseDuration(field, text string) (time.Duration, error) {
	if d, err := units.ParseDuration(text); err == nil && d >= 0 {
		return d, nil
	}
	return 0, fmt.Errorf(`%q needs a duration such as "250ms", "90s", "2h" or "7d", not %.80q`,
		field, text)
}

type ruleJSON struct {
	ID              int    `json:"id"`
	API             string `json:"api,omitempty"`
	ClientID        string `json:"clientId,omitempty"`
	Topic           string `json:"topic,omitempty"`
	Group           string `json:"group,omitempty"`
	TransactionalID string `json:"transactionalId,omitempty"`
	Error           string `json:"error,omitempty"`
	Delay           string `json:"delay,omitempty"`
	Cut             bool   `json:"cut,omitempty"`
	After           bool   `json:"after,omitempty"`
	Count           int    `json:"count"`
	Hits            int    `json:"hits"`
}

func (f *Fault) describe() ruleJSON {
	r := &f.Rule
	j := ruleJSON{
		ID: f.ID, API: r.API, ClientID: r.ClientID, Topic: r.Topic, Group: r.Group,
		TransactionalID: r.TransactionalID, Cut: r.Cut, After: r.After, Count: r.Count,
		Hits: f.Hits(),
	}
	if r.Error != nil {
		j.Error = r.Error.Message
	}
	if r.Delay > 0 {
		j.Delay = r.Delay.String()
	}
	return j
}
