package handler

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrorResponse returns a response to req with the same error code at the top level, if it has one,
// and for every resource in the request. It uses reflection, so it is meant for failures only. It
// returns nil for a Produce with acks=0.
func ErrorResponse(req kmsg.Request, code int16) kmsg.Response {
	if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		return nil
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	setErrorCodes(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), int64(code))
	return resp
}

// setErrorCodes fills out from the fields of in with the same names. It reports whether it set any
// error code.
func setErrorCodes(out, in reflect.Value, code int64) bool {
	set := false
	for i := range out.NumField() {
		name := out.Type().Field(i).Name
		field := out.Field(i)
		if name == "ErrorCode" {
			field.SetInt(code)
			set = true
			continue
		}
		from := in
		if in.Kind() == reflect.Struct {
			from = in.FieldByName(name)
		}
		if !from.IsValid() {
			continue
		}
		switch {
		case field.Kind() == reflect.Slice && field.Type().Elem().Kind() == reflect.Struct &&
			from.Kind() == reflect.Slice:
			set = setElementErrorCodes(field, from, code) || set
		case field.Type() == from.Type() && field.Kind() != reflect.Slice && name != "Version" &&
			name != "UnknownTags":
			field.Set(from)
		}
	}
	return set
}

// setElementErrorCodes creates one element of out per element of in. An element of in is a struct,
// or a plain ID that becomes the first field of its counterpart.
func setElementErrorCodes(out, in reflect.Value, code int64) bool {
	elems := reflect.MakeSlice(out.Type(), in.Len(), in.Len())
	set := false
	for i := range in.Len() {
		elem := elems.Index(i)
		if d, ok := elem.Addr().Interface().(interface{ Default() }); ok {
			d.Default()
		}
		from := in.Index(i)
		if from.Kind() != reflect.Struct && elem.NumField() > 0 &&
			elem.Field(0).Type() == from.Type() {
			elem.Field(0).Set(from)
		}
		set = setErrorCodes(elem, from, code) || set
	}
	if set {
		out.Set(elems)
	}
	return set
}
