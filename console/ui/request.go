package ui

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"oncelog/survey"
)

// keepParam holds an encoded query, which supplies the parameters that the request lacks. A GET
// form passes names in it, because browsers change line ends and invalid UTF-8 in fields.
const keepParam = "_keep"

// A Caller identifies the sender of a request.
type Caller struct {
	Principal string // User:ANONYMOUS without a login
	Source    netip.Addr
	LoggedIn  bool           // by password or client certificate
	Local     bool           // on this machine, by a loopback name, and not through a proxy
	Cluster   survey.Cluster // sends requests as the principal
}

type callerKey struct{}

// WithCaller returns r with its caller attached.
func WithCaller(r *http.Request, c Caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, c))
}

// CallerOf returns the caller that WithCaller attached, or the zero Caller.
func CallerOf(r *http.Request) Caller {
	c, _ := r.Context().Value(callerKey{}).(Caller)
	return c
}

// A Request is what a page or an action works with.
type Request struct {
	HTTP    *http.Request
	Caller  Caller
	Cluster survey.Cluster // the caller's
	NodeID  int32          // of the node that serves the request
	Now     time.Time

	site        *Site
	url         *url.URL // of the page; not HTTP's if the page is shown again after an action
	query, form url.Values
	done        Done     // of the action that led to the page
	stale       bool     // the form's token is wrong
	failed      *Request // the action after which the page is shown again
	failedWith  error
	ids         int
	preferences *http.Cookie // to send, if Prefer has changed them
}

func (s *Site) newRequest(hr *http.Request, u *url.URL) *Request {
	query := u.Query()
	kept, _ := url.ParseQuery(query.Get(keepParam))
	maps.Copy(kept, query)
	kept.Del(keepParam)
	if long, ok := s.long.lookup(kept.Get(shortcutParam)); ok {
		query = kept
		kept, _ = url.ParseQuery(long)
		maps.Copy(kept, query)
		kept.Del(shortcutParam)
	}
	caller := CallerOf(hr)
	return &Request{
		HTTP: hr, Caller: caller, Cluster: caller.Cluster, NodeID: s.NodeID, Now: time.Now(),
		site: s, url: u, query: kept,
	}
}

// Context ends when the caller disconnects or the request has taken too long.
func (r *Request) Context() context.Context { return r.HTTP.Context() }

// WantsJSON reports whether the response will be JSON.
func (r *Request) WantsJSON() bool {
	header := r.HTTP.Header
	return r.query.Get("format") == "json" ||
		strings.HasPrefix(header.Get("Accept"), "application/json") ||
		strings.HasPrefix(header.Get("Content-Type"), "application/json")
}

// Param returns a field of the posted form, or else a parameter of the query, or else "".
func (r *Request) Param(name string) string {
	if r.form.Has(name) {
		return r.form.Get(name)
	}
	return r.query.Get(name)
}

// Checked reports whether a checkbox or a switch is set: it has a value that does not mean no.
func (r *Request) Checked(name string) bool { return isChecked(r.Param(name)) }

func isChecked(value string) bool {
	switch strings.ToLower(strings.TrimSpace(value)) {
	case "", "0", "f", "false", "n", "no", "off":
		return false
	}
	return true
}

// Int returns a Param as a number, or fallback if it is empty. Digits may be grouped as pages show
// them.
func (r *Request) Int(name string, fallback int64) (int64, error) {
	text := strings.TrimSpace(r.Param(name))
	if text == "" {
		return fallback, nil
	}
	n, err := strconv.ParseInt(strings.ReplaceAll(text, ",", ""), 10, 64)
	if err != nil || strings.Contains(text, ",") && text != grouped(n) {
		return 0, Errorf(http.StatusBadRequest, "%s must be a whole number, not %.40q", name, text)
	}
	return n, nil
}

// File returns the content of an uploaded file, or else the Param of that name.
func (r *Request) File(name string) ([]byte, error) {
	if form := r.HTTP.MultipartForm; form != nil && len(form.File[name]) > 0 {
		f, err := form.File[name][0].Open()
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return io.ReadAll(f)
	}
	return []byte(r.Param(name)), nil
}

// With returns the URL of this page with some parameters changed. An empty value removes one.
func (r *Request) With(pairs ...string) string {
	query := maps.Clone(r.query)
	for i := 0; i < len(pairs); i += 2 {
		query.Set(pairs[i], pairs[i+1])
		if pairs[i+1] == "" {
			query.Del(pairs[i])
		}
	}
	return withQuery(r.url.Path, query)
}

// URL returns path with a query of names and values.
func URL(path string, pairs ...string) string {
	query := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		query.Add(pairs[i], pairs[i+1])
	}
	return withQuery(path, query)
}

func withQuery(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// newID returns an element id that is unique in the page.
func (r *Request) newID() string {
	r.ids++
	return "e" + strconv.Itoa(r.ids)
}
