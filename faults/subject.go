package faults

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/protocol"
)

// Requests and responses are read by reflection, because kmsg names their fields alike in all APIs.

// A subject holds the topic, group and transactional id that a part of a message refers to, indexed
// by kind. "" means none.
type subject [3]string

const (
	topicKind = iota
	groupKind
	txnKind
)

var kindNames = subject{"topic", "group", "transactional id"}

// fieldKinds holds the fields that are a name or a list of names.
var fieldKinds = map[string]int{
	"Topic": topicKind, "TopicID": topicKind, "TopicNames": topicKind,
	"SubscribedTopicNames": topicKind,

	"Group": groupKind, "GroupID": groupKind, "Groups": groupKind, "GroupIDs": groupKind,

	"TransactionID": txnKind, "TransactionalID": txnKind, "TransactionalIDs": txnKind,
}

// isEntries reports whether a field lists the entries of a request or response. The forgotten
// topics of a session do not count.
func isEntries(f reflect.StructField) bool {
	if f.Type.Kind() != reflect.Slice || f.Name == "ForgottenTopics" ||
		f.Name == "ForgottenTopicsData" {
		return false
	}
	return f.Type.Elem().Kind() == reflect.Struct || f.Type.Elem().Kind() == reflect.String
}

// canName reports whether a request of req's type can name something of a kind.
func canName(req kmsg.Request, kind int) bool {
	switch req.(type) {
	case *kmsg.FindCoordinatorRequest:
		return kind != topicKind
	case *kmsg.DescribeConfigsRequest, *kmsg.AlterConfigsRequest,
		*kmsg.IncrementalAlterConfigsRequest:
		return kind != txnKind
	}
	return hasField(reflect.TypeOf(req).Elem(), func(name string) bool {
		k, ok := fieldKinds[name]
		return ok && k == kind
	})
}

// hasField reports whether t, or any of its entries, has a field with a matching name.
func hasField(t reflect.Type, match func(name string) bool) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	for f := range t.Fields() {
		if match(f.Name) || isEntries(f) && hasField(f.Type.Elem(), match) {
			return true
		}
	}
	return false
}

// A selector finds the parts of a request or of its response that are about a subject.
type selector struct {
	want    subject
	image   *cluster.Image // from before the request, which may delete a topic
	keyKind int            // of the keys of FindCoordinator; -1 for share keys and for other APIs
}

func newSelector(want subject, req kmsg.Request, image *cluster.Image) selector {
	s := selector{want, image, -1}
	if id, err := protocol.ParseUUID(want[topicKind]); err == nil && image.TopicByID(id) != nil {
		s.want[topicKind] = s.topicName(id)
	}
	if find, ok := req.(*kmsg.FindCoordinatorRequest); ok && find.CoordinatorType>>1 == 0 {
		s.keyKind = groupKind + int(find.CoordinatorType)
	}
	return s
}

// topicName returns the name of a topic, or the text of its id if it is unknown.
func (s selector) topicName(id [16]byte) string {
	if t := s.image.TopicByID(id); t != nil {
		return t.Name
	}
	return protocol.UUID(id).String()
}

// kindOf returns the kind of name that a field of the struct v holds, or -1.
func (s selector) kindOf(v reflect.Value, field string) int {
	switch field {
	case "CoordinatorKey", "CoordinatorKeys", "Key":
		return s.keyKind
	case "ResourceName":
		switch v.FieldByName("ResourceType").Interface() {
		case kmsg.ConfigResourceTypeTopic:
			return topicKind
		case kmsg.ConfigResourceTypeGroupConfig:
			return groupKind
		}
	}
	if kind, ok := fieldKinds[field]; ok {
		return kind
	}
	return -1
}

// within returns the subject of the struct v, which is part of a struct about outer.
func (s selector) within(outer subject, v reflect.Value) subject {
	var own subject
	for f, value := range v.Fields() {
		kind := s.kindOf(v, f.Name)
		name := ""
		value = reflect.Indirect(value)
		switch {
		case kind < 0 || own[kind] != "": // a created topic has a name, and an id that is new
		case value.Kind() == reflect.String:
			name = value.String()
		case value.Kind() == reflect.Array && !value.IsZero():
			name = s.topicName(value.Interface().([16]byte))
		}
		if name != "" {
			own[kind] = name
			outer[kind] = name
		}
	}
	return outer
}

func (s selector) matches(have subject) bool {
	for kind, name := range s.want {
		if name != "" && have[kind] != name {
			return false
		}
	}
	return true
}

// split divides the struct v into copies with the entries that match, and with the others. A part
// without entries is the zero Value. No array of v is modified.
func (s selector) split(outer subject, v reflect.Value) (hit, rest reflect.Value) {
	have := s.within(outer, v)
	if s.matches(have) {
		return v, rest
	}
	anyHit := false
	anyRest := false
	hit = copyOf(v)
	rest = copyOf(v)
	for f, list := range v.Fields() {
		if !isEntries(f) {
			continue
		}
		hits := reflect.Zero(f.Type)
		others := reflect.MakeSlice(f.Type, 0, 0)
		for _, entry := range list.Seq2() {
			h, o := s.splitEntry(have, s.kindOf(v, f.Name), entry)
			if h.IsValid() {
				hits = reflect.Append(hits, h)
			}
			if o.IsValid() {
				others = reflect.Append(others, o)
			}
		}
		hit.FieldByIndex(f.Index).Set(hits)
		if hits.Len() > 0 {
			rest.FieldByIndex(f.Index).Set(others)
			anyHit = true
			anyRest = anyRest || others.Len() > 0
		}
	}
	switch {
	case !anyHit:
		return reflect.Value{}, v
	case !anyRest:
		return hit, reflect.Value{}
	}
	return hit, rest
}

func (s selector) splitEntry(have subject, kind int, v reflect.Value) (hit, rest reflect.Value) {
	if v.Kind() == reflect.Struct {
		return s.split(have, v)
	}
	if kind >= 0 {
		have[kind] = v.String()
		if s.matches(have) {
			return v, rest
		}
	}
	return hit, v
}

// splitRequest is split for a request. A part without entries is nil.
func (s selector) splitRequest(req kmsg.Request) (hit, rest kmsg.Request) {
	h, o := s.split(subject{}, structOf(req))
	if h.IsValid() {
		hit = h.Addr().Interface().(kmsg.Request)
	}
	if o.IsValid() {
		rest = o.Addr().Interface().(kmsg.Request)
	}
	return hit, rest
}

// dropEntries removes the matching entries from resp, which answers a request about outer.
func (s selector) dropEntries(outer subject, resp kmsg.Response) {
	v := structOf(resp)
	hit, rest := s.split(outer, v)
	if rest.IsValid() {
		v.Set(rest)
		return
	}
	for f, list := range hit.Fields() {
		if isEntries(f) && list.Len() > 0 {
			v.FieldByIndex(f.Index).SetZero()
		}
	}
}

func structOf(message any) reflect.Value { return reflect.ValueOf(message).Elem() }

func copyOf(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}
