package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"oncelog/console/ui"
)

const (
	loginPath = ui.Root + "login/"

	linkLifetime    = 15 * time.Minute
	sessionLifetime = 24 * time.Hour
	// maxLinks bounds the unused links, and so the lines that a peer can add to the log.
	maxLinks    = 16
	maxSessions = 256

	linkMessage = "to open the console, use this link once within 15 minutes"
)

// loginLinks admits those who can read the log as if they were local. It is for a port that is
// forwarded to the broker, where a local request cannot be told from a remote one.
//
//	GET  /ui/login/TOKEN  a page with a button; so a preview of the link does not use it up
//	POST /ui/login/TOKEN  exchanges the token for a session cookie
//	POST /ui/login/       logs a new link
//
// Links and sessions work only under a loopback name, which no foreign site controls and which
// keeps them off the network. They end with the process. A nil loginLinks admits nobody.
type loginLinks struct {
	log *slog.Logger

	mu              sync.Mutex // guards the fields below
	links, sessions secrets
}

// secrets holds expiry times by hash, so that the time of a lookup reveals nothing.
type secrets map[[sha256.Size]byte]time.Time

// add returns a new secret of 128 bits or more.
func (s secrets) add(lifetime time.Duration) string {
	secret := rand.Text()
	s[sha256.Sum256([]byte(secret))] = time.Now().Add(lifetime)
	return secret
}

func (s secrets) has(secret string) bool {
	return time.Now().Before(s[sha256.Sum256([]byte(secret))])
}

// expire removes the secrets that are not valid after t.
func (s secrets) expire(t time.Time) {
	maps.DeleteFunc(s, func(_ [sha256.Size]byte, end time.Time) bool { return !end.After(t) })
}

func newLoginLinks(o Options, log *slog.Logger) *loginLinks {
	if !o.LoginLinks || o.As == nil || o.TLS != nil || o.Authenticate != nil || o.PagesOnly {
		return nil
	}
	return &loginLinks{log: log, links: secrets{}, sessions: secrets{}}
}

// LogLoginLink logs a link that opens the pages for one browser, if Options.LoginLinks applies.
// Start must have succeeded.
func (c *Console) LogLoginLink(log *slog.Logger) {
	if l := c.authenticator.links; l != nil {
		log.Info(linkMessage, "url", l.newLink(portOf(c.Addr().String())))
	}
}

// newLink returns "" if too many links are unused.
func (l *loginLinks) newLink(port string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.links.expire(time.Now())
	if len(l.links) == maxLinks {
		return ""
	}
	return "http://localhost:" + port + loginPath + l.links.add(linkLifetime)
}

func (l *loginLinks) isValid(token string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.links.has(token)
}

// redeem uses up a token and returns a session, or "" if the token is not valid.
func (l *loginLinks) redeem(token string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.links.has(token) {
		return ""
	}
	delete(l.links, sha256.Sum256([]byte(token)))
	if len(l.sessions) == maxSessions {
		ends := slices.Collect(maps.Values(l.sessions))
		l.sessions.expire(slices.MinFunc(ends, time.Time.Compare))
	}
	return l.sessions.add(sessionLifetime)
}

// appliesTo reports whether r's client can log in with a link.
func (l *loginLinks) appliesTo(r *http.Request) bool { return l != nil && whyNotDirect(r) == "" }

// admits reports whether r has a session.
func (l *loginLinks) admits(r *http.Request) bool {
	if !l.appliesTo(r) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(r.CookiesNamed(cookieName(r)),
		func(c *http.Cookie) bool { return l.sessions.has(c.Value) })
}

// cookieName includes the port, because browsers share the cookies of a host among its ports.
func cookieName(r *http.Request) string { return "oncelog_session_" + portOf(r.Host) }

func portOf(address string) string {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.ParseUint(text, 10, 16)
	return strconv.FormatUint(cmp.Or(port, 80), 10)
}

// login serves the paths below loginPath.
func (c *Console) login(w http.ResponseWriter, r *http.Request) {
	l := c.authenticator.links
	token := r.URL.Path[len(loginPath):]
	post := r.Method == http.MethodPost
	switch {
	case c.authenticator.mayUsePages(r):
		http.Redirect(w, r, ui.Root, http.StatusSeeOther)
	case !l.appliesTo(r):
		c.pages(w, r)
	case post && new(http.CrossOriginProtection).Check(r) != nil:
		http.Error(w, "another site may not log in here", http.StatusForbidden)
	case token == "" && post:
		l.logLink(w, r)
	case token == "":
		askForLink(w, r, needsLink)
	case post:
		l.startSession(w, r, token)
	case l.isValid(token):
		ui.Standalone(w, http.StatusOK, "Log in to the console",
			h.P(g.Text("This link works once. This browser then stays logged in for a day, or "+
				"until the broker restarts.")),
			postButton(r.URL.Path, "Open the console"))
	default:
		askForLink(w, r, invalidLink)
	}
}

func (l *loginLinks) startSession(w http.ResponseWriter, r *http.Request, token string) {
	session := l.redeem(token)
	if session == "" {
		askForLink(w, r, invalidLink)
		return
	}
	l.log.Info("a login link of the console was used", "source", sourceOf(r).String())
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: session, Path: ui.Root, MaxAge: int(sessionLifetime.Seconds()),
		HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
	http.Redirect(w, r, ui.Root, http.StatusSeeOther)
}

// logLink logs a link with the port that the client uses, at any log level. Of the client's text,
// only that number reaches the log.
func (l *loginLinks) logLink(w http.ResponseWriter, r *http.Request) {
	if link := l.newLink(portOf(r.Host)); link != "" {
		line := slog.NewRecord(time.Now(), slog.LevelInfo, linkMessage, 0)
		line.Add("url", link, "source", sourceOf(r).String())
		l.log.Handler().Handle(r.Context(), line)
	}
	ui.Standalone(w, http.StatusOK, "The link is in the log",
		h.P(g.Text("Open the last link in the broker's log. For a container:")),
		ui.Command(findLink))
}

const (
	needsLink   = "open the login link in the broker's log"
	invalidLink = "this link has been used, has expired, or is from before a restart"
	findLink    = "docker logs CONTAINER 2>&1 | grep " + loginPath
)

func askForLink(w http.ResponseWriter, r *http.Request, reason string) {
	ui.Refuse(w, r, reason+"; a POST to "+loginPath+" logs a new one",
		h.P(g.Text(ui.Sentence(reason)+" A link works once, within 15 minutes.")),
		ui.Command(findLink),
		postButton(loginPath, "Write a new link to the log"),
		h.Details(h.Summary(g.Text("Use a password instead")), passwordHelp(r)))
}

func postButton(path, label string) g.Node {
	return h.Form(h.Method("post"), h.Action(path),
		h.P(h.Button(h.Type("submit"), h.Class("primary"), h.AutoFocus(), g.Text(label))))
}
