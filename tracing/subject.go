package tracing

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	maxTopics  = 16     // in a trace
	maxVisited = 20_000 // values of one message, which bounds the time spent on a huge one
)

// A subject holds the names and the first error code in a request and its response.
type subject struct {
	topics                 []string
	group, transactionalID string
	errorCode              int16 // the first

	topicName func([16]byte) string
	left      int // values to visit
}

// subjectOf finds the fields by their names, which kmsg uses alike for all APIs. The response names
// what the request may lack: denied topics, and the partitions of a fetch session.
func subjectOf(req kmsg.Request, resp kmsg.Response, topicName func([16]byte) string) subject {
	s := subject{topicName: topicName}
	for _, message := range []any{req, resp} {
		s.left = maxVisited
		s.visit("", reflect.Indirect(reflect.ValueOf(message)))
	}
	return s
}

func (s *subject) visit(name string, v reflect.Value) {
	s.left--
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				s.visit(f.Name, v.Field(i))
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Struct {
			for i := 0; i < v.Len() && s.left > 0; i++ {
				s.visit(name, v.Index(i))
			}
		}
	case reflect.Pointer:
		if v.Type().Elem().Kind() == reflect.String { // others lead to the broker's state
			s.visit(name, v.Elem())
		}
	case reflect.Array:
		if name != "TopicID" {
			break
		}
		if id, _ := v.Interface().([16]byte); id != [16]byte{} {
			s.note("Topic", s.topicName(id))
		}
	case reflect.String:
		s.note(name, v.String())
	case reflect.Int16:
		if name == "ErrorCode" && s.errorCode == 0 {
			s.errorCode = int16(v.Int())
		}
	}
}

func (s *subject) note(field, text string) {
	switch {
	case text == "":
	case field == "Topic" && len(s.topics) < maxTopics && !slices.Contains(s.topics, text):
		s.topics = append(s.topics, text)
	case (field == "Group" || field == "GroupID") && s.group == "":
		s.group = text
	case (field == "TransactionalID" || field == "TransactionID") && s.transactionalID == "":
		s.transactionalID = text
	}
}
