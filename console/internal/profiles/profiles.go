package profiles

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/console/ui"
	"oncelog/survey"
)

// Root is the path prefix of the profiles.
const Root = "/debug/pprof/"

const (
	maxSeconds = 300
	sendTime   = time.Minute // after a recording

	// A recording takes one sample per blockRate ns of blocking and per mutexRate lock conflicts.
	blockRate = 10_000
	mutexRate = 10
)

const index = `Profiles for "go tool pprof". Add ?debug=1 for text.

heap           memory in use
allocs         all allocations since the start
goroutine      every goroutine's stack; ?debug=2 tells how long each has waited
threadcreate   what has started threads

These record for ?seconds=30:

profile        CPU time
block          waits for channels and locks, added to earlier recordings
mutex          holders of contended locks, added to earlier recordings
trace          every scheduling event, for "go tool trace"
`

// A Handler serves the profiles. Requests must have a ui.Caller.
type Handler struct {
	closed    context.Context
	close     context.CancelFunc
	recording atomic.Bool
}

// New returns a handler.
func New() *Handler {
	h := new(Handler)
	h.closed, h.close = context.WithCancel(context.Background())
	return h
}

// Close ends a recording early, so that it does not delay a stop.
func (h *Handler) Close() { h.close() }

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if status, reason := admit(r); status != http.StatusOK {
		http.Error(w, reason, status)
		return
	}
	switch name := strings.TrimPrefix(r.URL.Path, Root); name {
	case "":
		io.WriteString(w, index)
	case "heap", "allocs", "goroutine", "threadcreate":
		write(w, r, name)
	case "profile", "block", "mutex", "trace":
		h.record(w, r, name)
	default:
		http.Error(w, "no such profile; see "+Root, http.StatusNotFound)
	}
}

func admit(r *http.Request) (status int, reason string) {
	c := ui.CallerOf(r)
	switch {
	case !c.LoggedIn:
		return http.StatusForbidden, "profiles need a login, also on this machine: set " +
			"http.security.protocol=SASL_SSL or SASL_PLAINTEXT and add a user, " +
			"or run oncelog secure"
	case c.Cluster == nil:
		return http.StatusNotFound, "profiles are off with the console; see http.console.enable"
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(r.Context(), survey.At(c.Cluster, survey.AnyNode))
	switch {
	case err != nil:
		return http.StatusServiceUnavailable, "the permission cannot be checked: " + err.Error()
	case resp.ErrorCode != 0 || resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationAlter) == 0:
		return http.StatusForbidden, "the permission ALTER on the cluster is required"
	}
	return http.StatusOK, ""
}

func write(w http.ResponseWriter, r *http.Request, name string) {
	debug, _ := strconv.Atoi(r.URL.Query().Get("debug"))
	if debug != 0 {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	}
	pprof.Lookup(name).WriteTo(w, debug) // WriteTo fails only if the client has left.
}

func (h *Handler) record(w http.ResponseWriter, r *http.Request, name string) {
	seconds, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("seconds"), "30"))
	if err != nil || seconds < 1 || seconds > maxSeconds {
		http.Error(w, fmt.Sprint("seconds must be from 1 to ", maxSeconds), http.StatusBadRequest)
		return
	}
	if !h.recording.CompareAndSwap(false, true) {
		http.Error(w, "another profile is being recorded", http.StatusConflict)
		return
	}
	defer h.recording.Store(false)
	length := time.Duration(seconds) * time.Second
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(length + sendTime))
	var stop func()
	switch name {
	case "profile":
		err = pprof.StartCPUProfile(w)
		stop = pprof.StopCPUProfile
	case "trace":
		err = trace.Start(w)
		stop = trace.Stop
	case "block":
		runtime.SetBlockProfileRate(blockRate)
		stop = func() {
			runtime.SetBlockProfileRate(0)
			write(w, r, name)
		}
	case "mutex":
		before := runtime.SetMutexProfileFraction(mutexRate)
		stop = func() {
			runtime.SetMutexProfileFraction(before)
			write(w, r, name)
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	defer stop()
	select {
	case <-time.After(length):
	case <-r.Context().Done():
	case <-h.closed.Done():
	}
}
