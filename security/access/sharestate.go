package access

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// denyShareState fails every partition of a request to the share coordinator. Its five APIs have
// the same structure.
func denyShareState(req kmsg.Request, why *refusal) kmsg.Response {
	// mirror builds the named list of out, with one element for each element of the input's list.
	mirror := func(in, out reflect.Value, list string, fill func(in, out reflect.Value)) {
		in = in.FieldByName(list)
		out = out.FieldByName(list)
		out.Set(reflect.MakeSlice(out.Type(), in.Len(), in.Len()))
		for i := range in.Len() {
			out.Index(i).Addr().Interface().(interface{ Default() }).Default()
			fill(in.Index(i), out.Index(i))
		}
	}
	partition := func(in, out reflect.Value) {
		out.FieldByName("Partition").Set(in.FieldByName("Partition"))
		out.FieldByName("ErrorCode").SetInt(int64(why.code))
		out.FieldByName("ErrorMessage").Set(reflect.ValueOf(why.message))
	}
	topic := func(in, out reflect.Value) {
		out.FieldByName("TopicID").Set(in.FieldByName("TopicID"))
		mirror(in, out, "Partitions", partition)
	}
	resp := req.ResponseKind()
	mirror(reflect.ValueOf(req).Elem(), reflect.ValueOf(resp).Elem(), "Topics", topic)
	return resp
}
