package faults

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	maxBodyBytes = 64 << 10
	maxWait      = time.Minute // below the HTTP server's write timeout
)

// A statusError is an error with an HTTP status other than 400.
type statusError struct {
	status int
	error
}

// ServeHTTP serves /faults and /faults/ID. A nil injector responds that faults are off.
func (in *Injector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := in.serve(w, r)
	if err != nil {
		known, _ := errors.AsType[statusError](err)
		http.Error(w, err.Error(), cmp.Or(known.status, http.StatusBadRequest))
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	_ = json.NewEncoder(w).Encode(result) // only the connection can fail
}

func (in *Injector) serve(w http.ResponseWriter, r *http.Request) (result any, err error) {
	id := strings.Trim(strings.TrimPrefix(r.URL.Path, "/faults"), "/")
	switch {
	case in == nil:
		return nil, statusError{http.StatusForbidden, errors.New(
			"faults are off: start a broker for tests with test.faults.enable=true")}
	case fromWebPage(r):
		return nil, statusError{http.StatusForbidden, errors.New(
			"web pages may not use /faults: send the request from a test or with curl")}
	case r.Method == http.MethodPost && id == "":
		return in.post(r.Context(), http.MaxBytesReader(w, r.Body, maxBodyBytes))
	case r.Method != http.MethodGet && r.Method != http.MethodDelete:
		w.Header().Set("Allow", "GET, POST, DELETE")
		return nil, statusError{http.StatusMethodNotAllowed, errors.New(
			"use POST /faults, or GET or DELETE with /faults or /faults/ID")}
	case id != "":
		return in.serveRule(r, id)
	}
	all := []ruleJSON{}
	for _, f := range in.List() {
		if r.Method == http.MethodDelete {
			f.Remove()
		}
		all = append(all, f.describe())
	}
	return map[string]any{"rules": all, "now": in.clock.Now().UTC()}, nil
}

// fromWebPage reports whether a page made a browser send r. The console does not use the route, so
// even the port's own origin is refused: DNS rebinding would let any site claim it.
func fromWebPage(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	return r.Header.Get("Origin") != "" || site != "" && site != "none"
}

func (in *Injector) serveRule(r *http.Request, id string) (any, error) {
	for _, f := range in.List() {
		if strconv.Itoa(f.ID) != id {
			continue
		}
		if r.Method == http.MethodDelete {
			f.Remove()
		} else if query := r.URL.Query(); query.Has("wait") {
			wait, err := parseDuration("wait", query.Get("wait"))
			if err != nil {
				return nil, err
			}
			wait = min(wait, maxWait)
			ctx, cancel := context.WithTimeoutCause(r.Context(), wait,
				fmt.Errorf("waited for %v", wait))
			defer cancel()
			if err := f.Wait(ctx); err != nil {
				// Some clients would repeat the request after 408.
				return nil, statusError{http.StatusConflict, err}
			}
		}
		return f.describe(), nil
	}
	return nil, statusError{http.StatusNotFound,
		fmt.Errorf("there is no rule %.20q: GET /faults lists them", id)}
}

func (in *Injector) post(ctx context.Context, body io.Reader) (any, error) {
	fields, err := readFields(body)
	if err != nil {
		return nil, err
	}
	if _, ok := fields["event"]; ok {
		return in.postEvent(ctx, fields)
	}
	rule, err := parseRule(fields)
	if err != nil {
		return nil, err
	}
	f, err := in.Add(rule)
	if err != nil {
		return nil, err
	}
	return f.describe(), nil
}

func (in *Injector) postEvent(ctx context.Context, f fields) (any, error) {
	result := map[string]any{"event": f["event"]}
	group := f["group"]
	id := f["transactionalId"]
	var err error
	switch f["event"] {
	case "move-coordinator":
		if err := f.only("event", "group", "transactionalId"); err != nil {
			return nil, err
		}
		if (group == "") == (id == "") {
			return nil, errors.New(`move-coordinator needs either "group" or "transactionalId"`)
		}
		result["node"], err = in.move(ctx, subject{groupKind: group, txnKind: id})
	case "time-out-transaction":
		if err := f.only("event", "transactionalId"); err != nil {
			return nil, err
		}
		if id == "" {
			return nil, errors.New(`time-out-transaction needs "transactionalId"`)
		}
		err = in.TimeOutTransaction(ctx, id)
	case "advance-time":
		by, invalid := parseDuration("by", f["by"])
		invalid = cmp.Or(f.only("event", "by"), invalid, in.checkJump(by))
		if invalid != nil {
			return nil, invalid
		}
		err = in.AdvanceTime(ctx, by)
		result["now"] = in.clock.Now().UTC()
	default:
		return nil, fmt.Errorf("unknown event %.80q: use move-coordinator, time-out-transaction "+
			"or advance-time", f["event"])
	}
	if err != nil {
		return nil, statusError{http.StatusConflict, err}
	}
	return result, nil
}
