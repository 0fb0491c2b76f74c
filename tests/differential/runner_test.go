package differential

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
)

// runner runs one script against one broker.
type runner struct {
	t      *testing.T
	script *script
	peer   peer
	names  *names
	vars   map[string]string
	labels []string // current items of the enclosing loops
	conns  map[string]*conn
	users  map[string]string // by connection name; the default is superUser
	roles  map[string]string // connection names by the rights of their users
	words  []string          // names in the script that contain a variable
	got    map[*step][]outcome
	seen   *coverage
	synced int // calls of catchUp
}

// outcome is the output of a step in one loop iteration.
type outcome struct {
	label string
	text  string
}

func newRunner(t *testing.T, s *script, p peer, seen *coverage) *runner {
	r := &runner{
		t: t, script: s, peer: p, names: newNames(), vars: map[string]string{},
		conns: map[string]*conn{}, got: map[*step][]outcome{}, seen: seen,
		users: map[string]string{}, roles: map[string]string{},
	}
	host, port, err := net.SplitHostPort(p.Addr())
	if err != nil {
		t.Fatal(err)
	}
	n, _ := strconv.Atoi(port)
	r.names.host = host
	r.names.port = int32(n)
	withVariable := regexp.MustCompile(`%[A-Za-z0-9._-]*\$[a-z{][A-Za-z0-9._}-]*`)
	s.steps(func(st *step) {
		r.words = append(r.words, withVariable.FindAllString(st.source, -1)...)
	})
	slices.SortFunc(r.words, func(a, b string) int { return len(b) - len(a) })
	r.words = slices.Compact(r.words)
	t.Cleanup(func() {
		for _, c := range r.conns {
			c.sock.Close()
		}
	})
	return r
}

func (r *runner) run() {
	r.names.cluster = r.clusterID()
	if !r.script.own {
		r.warm()
	}
	r.nodes(r.script.body)
}

func (r *runner) nodes(body []*node) {
	for _, n := range body {
		switch {
		case n.step != nil:
			r.step(n.step)
		case n.loop != nil:
			for _, item := range n.loop.items {
				r.iterate(n.loop.variable, item, func() { r.nodes(n.loop.body) })
			}
		}
	}
}

// iterate runs f with variable set to item. It then discards the names that f assigned, so that
// each iteration prints the same names.
func (r *runner) iterate(variable, item string, f func()) {
	names := r.names
	vars := r.vars
	labels := r.labels
	defer func() {
		r.names = names
		r.vars = vars
		r.labels = labels
	}()
	r.names = names.clone()
	r.vars = maps.Clone(vars)
	r.vars[variable] = item
	label := item
	switch {
	case variable == "v":
		label = "v" + item
	case !plain(item):
		label = strconv.Quote(item)
	}
	r.labels = append(slices.Clone(labels), label)
	f()
}

// step runs a step, once for each role and version that it names.
func (r *runner) step(s *step) {
	c, err := parseCommand(expand(s.source, r.vars))
	if err != nil {
		r.fatalf(s, "%v", err)
	}
	if c.roles == nil {
		r.eachVersion(s, c)
	}
	for _, role := range c.roles {
		c.conn, err = r.connWith(role.rights)
		if err != nil {
			r.fatalf(s, "%v", err)
		}
		if role.label == "" {
			r.eachVersion(s, c)
		} else {
			r.iterate("role", role.label, func() { r.eachVersion(s, c) })
		}
	}
}

func (r *runner) eachVersion(s *step, c *command) {
	if len(c.versions) < 2 {
		r.once(s, c.conn)
		return
	}
	for _, v := range c.versions {
		r.iterate("v", v, func() { r.once(s, c.conn) })
	}
}

func (r *runner) once(s *step, conn string) {
	c, err := parseCommand(expand(s.source, r.vars))
	if err != nil {
		r.fatalf(s, "%v", err)
	}
	if v, ok := r.vars["v"]; ok && len(c.versions) > 1 {
		c.versions = []string{v}
	}
	c.conn = conn
	if c.controller {
		c.conn += toController
	}
	text, err := r.execute(c)
	if err == nil && *kafkaFlag != "" && changesMetadata[c.verb] {
		err = r.catchUp()
	}
	if err != nil {
		r.fatalf(s, "%v", err)
	}
	r.got[s] = append(r.got[s], outcome{strings.Join(r.labels, " "), r.unexpand(text)})
}

// unexpand restores the variables in names that were built from them.
func (r *runner) unexpand(text string) string {
	for _, w := range r.words {
		if e := expand(w, r.vars); e != w && !strings.Contains(e, "$") {
			text = regexp.MustCompile(regexp.QuoteMeta(e)+`\b`).ReplaceAllLiteralString(text, w)
		}
	}
	return text
}

func (r *runner) fatalf(s *step, format string, args ...any) {
	r.t.Helper()
	r.t.Fatalf("%s:%d: %s %s: %s", r.script.path, s.line, strings.Join(r.labels, " "), s.source,
		fmt.Sprintf(format, args...))
}

// execute runs a command, and retries it as its until or while modifier requires.
func (r *runner) execute(c *command) (string, error) {
	if c.until == nil && c.while == nil {
		return r.try(c)
	}
	before := r.names
	var text string
	var err error
	if !testenv.Poll(pollTimeout, func() bool {
		r.names = before.clone()
		text, err = r.try(c)
		reached := c.until == nil || c.until.MatchString(text)
		pending := c.while != nil && c.while.MatchString(text)
		return err != nil || reached && !pending
	}) {
		return "", fmt.Errorf("still %s", text)
	}
	return text, err
}

func (r *runner) try(c *command) (string, error) {
	if len(c.versions) == 0 {
		return r.verb(c)
	}
	version, err := strconv.Atoi(c.versions[0])
	if err != nil {
		return "", err
	}
	req, err := parseRequest(apiKeys[c.verb], int16(version), c.args, r.names)
	if err != nil {
		return "", err
	}
	cn, err := r.conn(c.conn)
	if err != nil {
		return "", err
	}
	for i := 1; i < c.repeat; i++ {
		if err := cn.send(req); err != nil {
			return "", err
		}
		if i%100 == 0 || i == c.repeat-1 {
			for len(cn.sent) > 0 {
				if _, _, err := cn.receive(c.timeout); err != nil {
					return "", err
				}
			}
		}
	}
	start := time.Now()
	if err := cn.send(req); err != nil {
		return "", err
	}
	if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		return "", nil
	}
	if c.async {
		return "", nil
	}
	return r.readResponse(c, start)
}

// readResponse reads and formats the next response on the command's connection.
func (r *runner) readResponse(c *command, start time.Time) (string, error) {
	cn := r.conns[c.conn]
	if cn == nil || len(cn.sent) == 0 {
		return "", fmt.Errorf("no request is in flight on %s", c.conn)
	}
	req := cn.sent[0].req
	resp, text, err := cn.receive(c.timeout)
	switch {
	case errors.Is(err, errClosed) || errors.Is(err, errNoResponse):
		cn.sock.Close()
		delete(r.conns, c.conn)
		text = err.Error()
	case err != nil:
		return "", err
	case resp != nil:
		p := &printer{names: r.names, command: c, codes: map[int16]bool{}}
		shown := p.response(resp)
		if text != "" {
			shown += "\n" + text
		}
		text = shown
		r.seen.add(req, resp, p.codes)
	}
	if c.timed > 0 {
		if d := time.Since(start); d < c.timed*9/10 {
			text += "\nat once"
		} else {
			text += "\nlater"
		}
	}
	return text, nil
}

// conn returns the named connection, and dials it on first use.
func (r *runner) conn(name string) (*conn, error) {
	if c := r.conns[name]; c != nil {
		return c, nil
	}
	return r.open(name, &name)
}

// toController ends the names of connections to the controller listener.
const toController = "-controller"

// open dials the named connection, and logs in if the broker is secured.
func (r *runner) open(name string, client *string) (*conn, error) {
	addr := r.peer.Addr()
	base, controller := strings.CutSuffix(name, toController)
	if controller {
		addr = controllerAddr(r.peer)
	}
	c, err := dial(addr, client)
	if err != nil {
		return nil, err
	}
	r.conns[name] = c
	if r.script.locked {
		err = c.login(cmp.Or(r.users[base], superUser))
	}
	return c, err
}
