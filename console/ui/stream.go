package ui

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

const (
	maxStreams   = 4
	stallTimeout = time.Minute // for one write of a stream
	stopTimeout  = time.Second // the same, once the stream must end
)

// A Stream is a download of any size. A page without a render function may return one as its data.
type Stream struct {
	Name string
	// Write runs without a time limit. If it fails before it has written, the response is an error
	// page. If it fails later, the connection is broken off, so that the download does not succeed.
	Write func(ctx context.Context, w io.Writer) error
}

// streams bounds the downloads apart from the pages, so that they cannot block the console.
type streams struct {
	active chan struct{} // a semaphore for maxStreams; others are refused
	open   context.Context
	close  context.CancelFunc
}

func newStreams() streams {
	open, cancel := context.WithCancel(context.Background())
	return streams{make(chan struct{}, maxStreams), open, cancel}
}

// Close ends the streams, for which a server's shutdown would wait.
func (s *Site) Close() { s.streams.close() }

func (s streams) serve(ctx context.Context, w http.ResponseWriter, r *Request, stream Stream) {
	select {
	case s.active <- struct{}{}:
		defer func() { <-s.active }()
	default:
		r.failure(Errorf(http.StatusServiceUnavailable,
			"%d downloads are running on this node; try again when one has ended",
			maxStreams)).write(w)
		return
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	out := &streamWriter{ctx: ctx, w: w, control: http.NewResponseController(w), name: stream.Name}
	defer context.AfterFunc(s.open, func() {
		cancel(errors.New("the broker is stopping"))
		out.control.SetWriteDeadline(time.Now().Add(stopTimeout))
	})()
	var err error
	out.control.SetWriteDeadline(time.Time{})
	if r.HTTP.Method != http.MethodHead {
		err = stream.Write(ctx, out)
	}
	out.limitWrite()
	switch {
	case err != nil && out.started:
		panic(http.ErrAbortHandler)
	case err != nil:
		r.failure(err).write(w)
	case !out.started:
		attachment{name: stream.Name}.response(w).write(w)
	}
}

// A streamWriter sends the header before the first data, and each write at once.
type streamWriter struct {
	ctx     context.Context
	w       http.ResponseWriter
	control *http.ResponseController
	name    string
	started bool
}

func (s *streamWriter) limitWrite() {
	s.control.SetWriteDeadline(time.Now().Add(stallTimeout))
	if s.ctx.Err() != nil {
		s.control.SetWriteDeadline(time.Now().Add(stopTimeout))
	}
}

func (s *streamWriter) Write(data []byte) (int, error) {
	s.limitWrite()
	defer s.control.SetWriteDeadline(time.Time{})
	if !s.started {
		s.started = true
		attachment{name: s.name}.response(s.w).write(s.w)
	}
	n, err := s.w.Write(data)
	if err == nil {
		err = s.control.Flush()
	}
	return n, err
}
