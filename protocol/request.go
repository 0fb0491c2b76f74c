package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrUnknownAPI reports a request with an unknown API key.
var ErrUnknownAPI = errors.New("unknown API key")

const apiVersionsKey = 18

// RequestHeader is the header of a request.
type RequestHeader struct {
	Key, Version  int16
	CorrelationID int32
	ClientID      string
	HasClientID   bool // false if the client id is null
}

// ParseRequestHeader parses the request header (v1, or v2 in flexible versions) of a frame without
// its size prefix. It skips tagged fields. The returned body aliases frame.
//
// The error is ErrMalformed or ErrUnknownAPI. With ErrUnknownAPI, the key, version and correlation
// id are set.
func ParseRequestHeader(frame []byte) (h RequestHeader, body []byte, err error) {
	if len(frame) < 8 {
		return h, nil, errTruncated
	}
	h.Key = int16(binary.BigEndian.Uint16(frame))
	h.Version = int16(binary.BigEndian.Uint16(frame[2:]))
	h.CorrelationID = int32(binary.BigEndian.Uint32(frame[4:]))
	s := schemaFor(h.Key)
	if s == nil {
		return h, nil, fmt.Errorf("%w %d", ErrUnknownAPI, h.Key)
	}
	w := walker{src: frame[8:], budget: decodeSlack + DecodeFactor*len(frame)}
	n, err := w.rawLength(2)
	if err != nil {
		return h, nil, err
	}
	if n >= 0 {
		id := w.src
		if err := w.skip(n); err != nil {
			return h, nil, err
		}
		h.ClientID = string(id[:n])
		h.HasClientID = true
	}
	if h.Version >= s.flexible {
		if err := w.tags(nil); err != nil {
			return h, nil, err
		}
	}
	return h, w.src, nil
}

func schemaFor(key int16) *schema {
	all := schemas()
	if key < 0 || int(key) >= len(all) {
		return nil
	}
	return all[key]
}

// ParseRequest decodes a request body and ignores trailing bytes. The caller must have checked that
// it supports the version.
//
// Strings are copied, but []byte fields (records, member metadata, assignments, SASL bytes) alias
// body, which must not be reused while they are in use. The error is ErrMalformed if body is
// truncated or if decoding would allocate more than a small multiple of its size.
func ParseRequest(h RequestHeader, body []byte) (kmsg.Request, error) {
	s := schemaFor(h.Key)
	if s == nil {
		return nil, fmt.Errorf("%w %d", ErrUnknownAPI, h.Key)
	}
	if err := s.checkBody(h.Version, body); err != nil {
		return nil, err
	}
	req := kmsg.RequestForKey(h.Key)
	req.SetVersion(h.Version)
	if err := req.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return req, nil
}

// AppendRequest appends a complete frame for req: size, header and body. A nil clientID is null. It
// appends nothing if a string is too long for the wire.
func AppendRequest(dst []byte, correlationID int32, clientID *string, req kmsg.Request) []byte {
	if clientID != nil && len(*clientID) > maxStringLen {
		return dst
	}
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.Key()))
	dst = binary.BigEndian.AppendUint16(dst, uint16(req.GetVersion()))
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlationID))
	if clientID == nil {
		dst = append(dst, 0xff, 0xff)
	} else {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(*clientID)))
		dst = append(dst, *clientID...)
	}
	if req.IsFlexible() {
		dst = append(dst, 0)
	}
	frame := req.AppendTo(dst)
	if frame == nil {
		return dst[:start]
	}
	return finishFrame(frame, start)
}

// AppendResponse appends a complete frame for resp: size, header and body. It shortens, in resp,
// error messages that are too long for the wire. It appends nothing if another string is.
func AppendResponse(dst []byte, correlationID int32, resp kmsg.Response) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = AppendResponseHeader(dst, correlationID, resp)
	frame := resp.AppendTo(dst)
	if frame == nil {
		v := reflect.Indirect(reflect.ValueOf(resp))
		if v.Kind() == reflect.Struct && v.CanSet() && clipMessages(v) {
			frame = resp.AppendTo(dst)
		}
	}
	if frame == nil {
		return dst[:start]
	}
	return finishFrame(frame, start)
}

// AppendResponseHeader appends only the header, for callers that encode the body themselves. The
// header is v1 in flexible versions, except for ApiVersions, and v0 otherwise.
func AppendResponseHeader(dst []byte, correlationID int32, resp kmsg.Response) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(correlationID))
	if resp.IsFlexible() && resp.Key() != apiVersionsKey {
		dst = append(dst, 0)
	}
	return dst
}

func finishFrame(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// ParseResponse decodes a frame without its size prefix into resp, whose version must be set.
func ParseResponse(frame []byte, resp kmsg.Response) error {
	if len(frame) < 4 {
		return errTruncated
	}
	body := frame[4:]
	switch {
	case resp.Key() == apiVersionsKey:
		if len(body) >= 2 && binary.BigEndian.Uint16(body) == unsupportedVersion {
			resp.SetVersion(0) // brokers reject an unknown version with a v0 response
		}
	case resp.IsFlexible():
		w := walker{src: body, flexible: true, budget: decodeSlack + DecodeFactor*len(frame)}
		if err := w.tags(nil); err != nil {
			return err
		}
		body = w.src
	}
	return resp.ReadFrom(body)
}

const unsupportedVersion = 35
