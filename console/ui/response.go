package ui

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

type response struct {
	status int
	kind   string
	body   []byte
	stream *Stream // if set, it replaces the other fields
}

func (r response) write(w http.ResponseWriter) {
	header := w.Header()
	if r.kind != "" {
		header.Set("Content-Type", r.kind)
	}
	header.Set("Content-Security-Policy", securityPolicy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "strict-origin") // no-referrer would hide a POST's origin
	header.Set("Cache-Control", "no-store")
	w.WriteHeader(r.status)
	w.Write(r.body)
}

func jsonResponse(status int, data any) response {
	body, err := json.Marshal(data)
	if err != nil {
		return jsonResponse(http.StatusInternalServerError, problem{err.Error()})
	}
	return response{status: status, kind: "application/json", body: append(body, '\n')}
}

func htmlResponse(status int, document g.Node) response {
	var body bytes.Buffer
	document.Render(&body) // a buffer does not fail
	return response{status: status, kind: "text/html; charset=utf-8", body: body.Bytes()}
}

func (r *Request) html(status int, v View) response {
	page := htmlResponse(status, r.layout(v))
	page.body = r.site.long.shortenAll(page.body)
	return page
}

// problem is the JSON form of an error.
type problem struct {
	Error string `json:"error"`
}

type statusError struct {
	status int
	error
}

func (e statusError) Unwrap() error { return e.error }

// Errorf returns an error that is served with an HTTP status.
func Errorf(status int, format string, args ...any) error {
	return statusError{status, fmt.Errorf(format, args...)}
}

// OrStatus gives err a status, unless it is nil or has one other than 500.
func OrStatus(status int, err error) error {
	if err == nil || statusOf(err) != http.StatusInternalServerError {
		return err
	}
	return statusError{status, err}
}

func statusOf(err error) int {
	if e, ok := errors.AsType[statusError](err); ok {
		return e.status
	}
	e, ok := errors.AsType[*kerr.Error](err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusGatewayTimeout
	case !ok, e == kerr.UnknownServerError:
		return http.StatusInternalServerError
	case strings.HasSuffix(e.Message, "_AUTHORIZATION_FAILED"):
		return http.StatusForbidden
	case e == kerr.UnknownTopicOrPartition, e == kerr.UnknownTopicID, e == kerr.GroupIDNotFound,
		e == kerr.TransactionalIDNotFound:
		return http.StatusNotFound
	case e.Retriable:
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}

func (r *Request) failure(err error) response {
	status := statusOf(err)
	if r.WantsJSON() {
		return jsonResponse(status, problem{err.Error()})
	}
	title := "That did not work"
	switch status {
	case http.StatusNotFound:
		title = "Not found"
	case http.StatusForbidden:
		title = "Not allowed"
	}
	return r.html(status, View{Title: title, Body: g.Group{
		Notice(Bad, g.Text(Sentence(err.Error()))),
		g.If(status == http.StatusForbidden, h.P(
			g.Text("The console acts as "), h.Code(Name(r.Caller.Principal)), g.Text("."),
			g.If(!r.Caller.LoggedIn, g.Text(" To log in as a user with more rights, set "+
				"http.security.protocol to SASL_SSL or SASL_PLAINTEXT.")))),
		g.If(r.section().path != r.url.Path,
			h.P(h.A(h.Href(r.section().path), g.Text("Back to "+r.section().label)))),
	}})
}

// Sentence gives a message, such as an error's, a capital letter and a full stop.
func Sentence(message string) string {
	message = shorten(visible(strings.ReplaceAll(message, "\n", "; ")), 2000)
	// A first word such as a setting's name keeps its case.
	if word, _, _ := strings.Cut(message, " "); word != "" && !strings.ContainsAny(word, "._-=") {
		first, size := utf8.DecodeRuneInString(message)
		message = string(unicode.ToUpper(first)) + message[size:]
	}
	if strings.HasSuffix(message, "?") {
		return message
	}
	return strings.TrimSuffix(message, ".") + "."
}

// Refuse answers a request that may not use the console. A browser gets a page with the reason and
// the help, which holds nothing about the cluster.
func Refuse(w http.ResponseWriter, hr *http.Request, reason string, help ...g.Node) {
	if serveAsset(w, hr) {
		return
	}
	if !strings.Contains(hr.Header.Get("Accept"), "text/html") {
		jsonResponse(http.StatusForbidden, problem{reason}).write(w)
		return
	}
	Standalone(w, http.StatusForbidden, "The console needs a login", help...)
}

// Standalone serves a page without navigation, for a client that has not logged in.
func Standalone(w http.ResponseWriter, status int, title string, body ...g.Node) {
	htmlResponse(status, document(title,
		h.Main(h.Class("alone"), h.H1(g.Text(title)), g.Group(body)))).write(w)
}
