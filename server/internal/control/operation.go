package control

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol/report"
	"oncelog/server/internal/handler"
)

// An Operation is the name of an operation and the encoding of its request. The result is always
// JSON. Both are a wire format between releases.
type Operation struct {
	id
	// inPayload is set if the request is JSON in the payload field. Otherwise the request is the
	// name of a query, or the fields of a command.
	inPayload bool
}

// An id identifies an operation. Queries and commands have separate names.
type id struct {
	name    string
	command bool
}

// Report returns a query whose request is a string, such as the name of a group.
func Report(kind report.Kind) Operation { return Operation{id: id{name: string(kind)}} }

// Query returns a query whose request may have any type. A query ends when its client disconnects.
func Query(kind report.Kind) Operation { return Operation{id{name: string(kind)}, true} }

// Command returns a command whose request may have any type. A command continues when its client
// disconnects. It may be sent twice, so repeating it must have no further effect.
func Command(op string) Operation { return Operation{id{op, true}, true} }

// FlatCommand returns a command of v0.5.0 whose request is a subset of the fields of
// report.Command. New operations use [Command].
func FlatCommand(op string) Operation { return Operation{id: id{op, true}} }

// String returns the kind and the name of the operation.
func (i id) String() string {
	if i.command {
		return fmt.Sprintf("command %.50q", i.name)
	}
	return fmt.Sprintf("report %.100q", i.name)
}

// None is the result of an operation that returns nothing. It is encoded as null, and any value
// decodes into it.
type None struct{}

func (None) MarshalJSON() ([]byte, error) { return []byte("null"), nil }
func (*None) UnmarshalJSON([]byte) error  { return nil }

// Encode returns the Kafka request that carries a request of the operation.
func (o Operation) Encode(request any) (kmsg.Request, error) {
	if !o.command && !o.inPayload {
		name, _ := request.(string)
		return report.Query{Kind: report.Kind(o.name), Name: name}.Request(), nil
	}
	data, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	if !o.command {
		req := report.Query{Kind: report.Kind(o.name)}.Request()
		report.PutPayload(&req.UnknownTags, data)
		return req, nil
	}
	var cmd report.Command
	if o.inPayload {
		cmd.Payload = data
	} else {
		err = json.Unmarshal(data, &cmd)
	}
	cmd.Op = o.name
	return cmd.Request(), err
}

// Carries reports whether a Kafka request carries an operation, even a malformed one.
func Carries(req kmsg.Request) bool {
	switch req := req.(type) {
	case *kmsg.DescribeClusterRequest:
		return report.Asked(req)
	case *kmsg.UnregisterBrokerRequest:
		cmd, err := report.CommandOf(req)
		return cmd != nil || err != nil
	}
	return false
}

// A call is an operation as it has arrived. Its request is not decoded yet.
type call struct {
	id
	queryName string
	fields    *report.Command
	payload   []byte
}

// parse returns the call in a request for which Carries reports true.
func parse(req kmsg.Request) (c call, err error) {
	switch req := req.(type) {
	case *kmsg.DescribeClusterRequest:
		var q report.Query
		q, err = report.QueryOf(req)
		c.name = string(q.Kind)
		c.queryName = q.Name
		c.payload = report.Payload(&req.UnknownTags)
	case *kmsg.UnregisterBrokerRequest:
		c.command = true
		c.payload = report.Payload(&req.UnknownTags)
		c.fields, err = report.CommandOf(req)
		if err == nil {
			c.name = c.fields.Op
		}
	}
	if err != nil {
		return c, handler.WithMessage(kerr.InvalidRequest, "%v", err)
	}
	return c, nil
}

// decode stores the request of c in the value that request points to.
func (o Operation) decode(c call, request any) (err error) {
	data := c.payload
	switch {
	case o.inPayload:
	case o.command:
		data, err = json.Marshal(c.fields)
	default:
		*request.(*string) = c.queryName
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, request)
	}
	if err != nil {
		return handler.WithMessage(kerr.InvalidRequest, "The %v is malformed: %v", o, err)
	}
	return nil
}

// respond returns the response that carries the result or the error of a request.
func respond(req kmsg.Request, result any, err error) kmsg.Response {
	if err != nil {
		result = nil
	}
	switch resp := req.ResponseKind().(type) {
	case *kmsg.UnregisterBrokerResponse:
		resp.ErrorCode = handler.ErrorCode(err)
		resp.ErrorMessage = handler.ErrorMessage(err)
		report.PutResult(resp, result)
		return resp
	case *kmsg.DescribeClusterResponse:
		if err == nil {
			err = report.Put(resp, result)
		}
		if err != nil {
			resp.ErrorCode = handler.ErrorCode(err)
			resp.ErrorMessage = cmp.Or(handler.ErrorMessage(err), new(err.Error()))
		}
		return resp
	}
	panic(fmt.Sprintf("%T carries no operation", req))
}

// readResult returns the error of a response, or stores its result in the value that result points
// to.
func readResult(resp kmsg.Response, result any) error {
	if resp, ok := resp.(*kmsg.DescribeClusterResponse); ok {
		if resp.ErrorCode != 0 {
			return remoteError(resp.ErrorCode, resp.ErrorMessage)
		}
		return report.Read(resp, result)
	}
	r := resp.(*kmsg.UnregisterBrokerResponse)
	switch {
	case r.ErrorCode == 0:
		return report.ReadResult(r, result)
	case r.ErrorMessage != nil && report.ReadResult(r, new(None)) != nil:
		return remoteError(kerr.UnsupportedVersion.Code,
			new("the controller runs an earlier release: upgrade it"))
	}
	return remoteError(r.ErrorCode, r.ErrorMessage)
}

func remoteError(code int16, message *string) error {
	known := kerr.TypedErrorForCode(code)
	if message == nil {
		return known
	}
	return &callError{handler.MessageError{Code: known, Message: *message}, nil}
}

// A callError has an error code, but prints only its message.
type callError struct {
	coded handler.MessageError
	cause error // may be nil
}

func (e *callError) Error() string { return e.coded.Message }

func (e *callError) Unwrap() []error {
	if e.cause == nil {
		return []error{&e.coded}
	}
	return []error{&e.coded, e.cause}
}
