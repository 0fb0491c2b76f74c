package ui

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"
)

const (
	// Root is the path of the first page. All others are below it.
	Root = "/ui/"
	// TokenHeader carries the caller's token: in every response, and in a script's POST.
	TokenHeader = "Oncelog-Token"

	tokenField   = "_token"
	pageField    = "_page" // the page that a form is on
	noticeCookie = "oncelog_notice"

	maxBodyBytes = 4 << 20
	maxActive    = 8 // concurrent requests; others wait
	queueTimeout = 10 * time.Second
	workTimeout  = 30 * time.Second
)

// A Site serves the pages and actions that are registered with it. Each request must carry a
// caller; see WithCaller.
type Site struct {
	NodeID  int32 // of the node that serves it
	Version string
	// Audit, if not nil, logs each action that has run. details alternates keys and values.
	Audit func(principal string, source netip.Addr, details ...any)

	pages   map[string]page
	actions map[string]func(*Request) (Done, error)
	long    shortcuts
	key     string        // signs tokens; a restart invalidates them
	active  chan struct{} // a semaphore for maxActive
	streams streams
}

// A page loads its data, and returns it with the function that renders it.
type page func(*Request) (data any, render func() View, err error)

// NewSite returns a site without pages.
func NewSite() *Site {
	return &Site{
		pages: map[string]page{}, actions: map[string]func(*Request) (Done, error){},
		key: rand.Text(), active: make(chan struct{}, maxActive),
		long: shortcuts{queries: map[string]string{}}, streams: newStreams(),
	}
}

// Get registers a page. If render is nil, it is served only as JSON.
func Get[T any](
	s *Site, path string, load func(*Request) (T, error), render func(*Request, T) View,
) {
	s.pages[path] = func(r *Request) (any, func() View, error) {
		data, err := load(r)
		if render == nil {
			return data, nil, err
		}
		return data, func() View { return render(r, data) }, err
	}
}

// Download registers a file that a browser saves instead of showing it.
func Download(s *Site, path string, load func(*Request) (name string, data []byte, err error)) {
	s.pages[path] = func(r *Request) (any, func() View, error) {
		name, data, err := load(r)
		return attachment{name, data}, nil, err
	}
}

type attachment struct {
	name string
	data []byte
}

func (a attachment) response(w http.ResponseWriter) response {
	w.Header().Set("Content-Disposition",
		mime.FormatMediaType("attachment", map[string]string{"filename": a.name}))
	return response{status: http.StatusOK, kind: "application/octet-stream", body: a.data}
}

// Post registers an action. If it fails, a browser gets the page of the form again, with the error
// and the values that were entered.
func Post(s *Site, path string, act func(*Request) (Done, error)) { s.actions[path] = act }

// Done is the result of an action.
type Done struct {
	Message string `json:"message"`        // a sentence, shown on the next page
	Next    string `json:"next,omitempty"` // the next page; "" for that of the form
	Data    any    `json:"data,omitempty"`

	// Output is a report of several lines, and Secret a text to copy. With either, the response is
	// the form's page instead of a redirect, so they reach no URL, cookie or log.
	Output string `json:"output,omitempty"`
	Secret string `json:"secret,omitempty"`
}

// Has reports whether a page is registered at path.
func (s *Site) Has(path string) bool { return s.pages[path] != nil }

// Token returns the value with which a caller proves that a POST is not forged by another site.
func (s *Site) Token(c Caller) string {
	mac := hmac.New(sha256.New, []byte(s.key))
	mac.Write([]byte(c.Principal))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

func (s *Site) ServeHTTP(w http.ResponseWriter, hr *http.Request) {
	if serveAsset(w, hr) {
		return
	}
	ctx, cancel := context.WithTimeout(hr.Context(), workTimeout)
	defer cancel()
	hr.Body = http.MaxBytesReader(w, hr.Body, maxBodyBytes)
	r := s.newRequest(hr.WithContext(ctx), hr.URL)
	w.Header().Set(TokenHeader, s.Token(r.Caller))
	// The semaphore is released before the response is written, so a slow peer does not hold it.
	if resp := s.serveLimited(w, r); resp.stream != nil {
		s.streams.serve(hr.Context(), w, r, *resp.stream)
	} else {
		resp.write(w)
	}
}

func (s *Site) serveLimited(w http.ResponseWriter, r *Request) response {
	select {
	case s.active <- struct{}{}:
		defer func() { <-s.active }()
	case <-time.After(queueTimeout):
		w.Header().Set("Retry-After", "1")
		return r.failure(Errorf(http.StatusServiceUnavailable, "the console is busy; try again"))
	}
	path := r.url.Path
	method := r.HTTP.Method
	switch {
	case r.query.Has(shortcutParam):
		return r.failure(Errorf(http.StatusGone, "this link has expired; reload the page it is on"))
	case method == http.MethodPost && s.actions[path] != nil:
		return s.act(w, r)
	case (method == http.MethodGet || method == http.MethodHead) && s.Has(path):
		r.takeNotice(w)
		return s.show(w, r, http.StatusOK)
	case s.actions[path] != nil:
		w.Header().Set("Allow", "POST")
		return r.failure(Errorf(http.StatusMethodNotAllowed, "this address takes only POST"))
	case s.Has(path):
		w.Header().Set("Allow", "GET, HEAD")
		return r.failure(Errorf(http.StatusMethodNotAllowed, "this address takes only GET"))
	}
	return r.failure(Errorf(http.StatusNotFound, "there is no such page"))
}

func (s *Site) show(w http.ResponseWriter, r *Request, status int) response {
	data, render, err := s.pages[r.url.Path](r)
	if r.preferences != nil {
		http.SetCookie(w, r.preferences)
	}
	stream, isStream := data.(Stream)
	switch file, isFile := data.(attachment); {
	case err != nil:
		return r.failure(err)
	case isStream:
		return response{stream: &stream}
	case isFile:
		return file.response(w)
	case render == nil || r.WantsJSON():
		return jsonResponse(status, data)
	}
	return r.html(status, render())
}

func (s *Site) act(w http.ResponseWriter, r *Request) response {
	if new(http.CrossOriginProtection).Check(r.HTTP) != nil {
		return r.failure(Errorf(http.StatusForbidden, "another site may not change anything here"))
	}
	if err := r.readBody(); err != nil {
		return r.failure(err)
	}
	done := Done{}
	err := s.checkToken(r)
	if err == nil {
		done, err = s.actions[r.url.Path](r)
		s.audit(r, done, err)
	}
	back, parseErr := url.Parse(r.form.Get(pageField))
	if parseErr != nil || !s.Has(back.Path) {
		back = &url.URL{Path: Root}
	}
	switch {
	case err == nil && r.WantsJSON():
		return jsonResponse(http.StatusOK, done)
	case err == nil && done.Output+done.Secret != "":
		again := s.newRequest(r.HTTP, back)
		again.done = done
		return s.show(w, again, http.StatusOK)
	case err == nil:
		if done.Next == "" {
			done.Next = (&url.URL{Path: back.Path, RawQuery: back.RawQuery}).String()
		}
		setNotice(w, done.Message)
		w.Header().Set("Location", s.long.shorten(done.Next))
		return response{status: http.StatusSeeOther}
	case r.WantsJSON() || !r.form.Has(pageField) || !s.Has(back.Path):
		return r.failure(err)
	}
	again := s.newRequest(r.HTTP, back)
	again.failed = r
	again.failedWith = err
	return s.show(w, again, statusOf(err))
}

// audit leaves out the form and the error, which may quote a record.
func (s *Site) audit(r *Request, done Done, err error) {
	if s.Audit == nil {
		return
	}
	outcome := "OK"
	if err != nil {
		outcome = "FAILED" // the action may have taken effect in part
	}
	s.Audit(r.Caller.Principal, r.Caller.Source, "action", r.url.Path, "name", r.Param("name"),
		"result", done.Message, "outcome", outcome)
}

func (s *Site) checkToken(r *Request) error {
	want := []byte(s.Token(r.Caller))
	switch {
	case hmac.Equal([]byte(r.HTTP.Header.Get(TokenHeader)), want),
		hmac.Equal([]byte(r.form.Get(tokenField)), want):
		return nil
	case r.form.Has(tokenField):
		r.stale = true
		return Errorf(http.StatusForbidden,
			"nothing was changed, because the form is older than the broker's start; try again")
	}
	return Errorf(http.StatusForbidden,
		"a change needs the header %s, with its value from the response to any GET",
		TokenHeader)
}

// setNotice leaves a message for the next page.
func setNotice(w http.ResponseWriter, message string) {
	http.SetCookie(w, &http.Cookie{
		Name: noticeCookie, Path: Root, MaxAge: 30, HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
		Value:    base64.RawURLEncoding.EncodeToString([]byte(shorten(visible(message), 500))),
	})
}

func (r *Request) takeNotice(w http.ResponseWriter) {
	if c, err := r.HTTP.Cookie(noticeCookie); err == nil && !r.WantsJSON() {
		text, _ := base64.RawURLEncoding.DecodeString(c.Value)
		r.done.Message = string(text)
		http.SetCookie(w, &http.Cookie{Name: noticeCookie, Path: Root, MaxAge: -1})
	}
}

// readBody reads a form, or a JSON object whose members stand for its fields.
func (r *Request) readBody() (err error) {
	hr := r.HTTP
	kind := r.HTTP.Header.Get("Content-Type")
	switch {
	case strings.HasPrefix(kind, "application/json"):
		r.form, err = jsonFields(json.NewDecoder(hr.Body))
	case strings.HasPrefix(kind, "multipart/form-data"):
		err = hr.ParseMultipartForm(maxBodyBytes) // so no part goes to a temporary file
		r.form = hr.PostForm
	default:
		err = hr.ParseForm()
		r.form = hr.PostForm
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return Errorf(http.StatusRequestEntityTooLarge,
			"the request is larger than %d MiB", maxBodyBytes>>20)
	}
	if err != nil {
		return Errorf(http.StatusBadRequest, "the request's body is malformed: %w", err)
	}
	return nil
}

func jsonFields(d *json.Decoder) (url.Values, error) {
	var members map[string]json.RawMessage
	if err := d.Decode(&members); err != nil {
		return nil, err
	}
	fields := url.Values{}
	for name, raw := range members {
		var text string
		if json.Unmarshal(raw, &text) != nil {
			text = string(raw)
		}
		if string(raw) != "false" && string(raw) != "null" { // like a box that is not checked
			fields.Set(name, text)
		}
	}
	return fields, nil
}
