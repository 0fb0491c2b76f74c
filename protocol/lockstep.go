package protocol

import (
	"context"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxLockstepBytes limits the response to a login or a handshake.
const maxLockstepBytes = 1 << 20

// Lockstep returns a requestor that sends one request at a time and reads nothing beyond its
// response, so that conn can be used for something else afterwards. It ignores the context: the
// caller ends a request by closing conn.
func Lockstep(conn io.ReadWriter, clientID string) kmsg.Requestor {
	return lockstep{conn, clientID}
}

type lockstep struct {
	conn     io.ReadWriter
	clientID string
}

func (l lockstep) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	out := AppendRequest(nil, 0, &l.clientID, req)
	if len(out) == 0 {
		return nil, errLongString
	}
	if _, err := l.conn.Write(out); err != nil {
		return nil, err
	}
	frames := FrameReader{Max: maxLockstepBytes}
	frame, err := frames.Read(l.conn, nil)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, ParseResponse(frame, resp)
}
