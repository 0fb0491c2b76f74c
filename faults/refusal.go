package faults

import (
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const errorMessage = "Injected by a fault rule."

// identities lists the fields by which a client matches a response entry to its request entry. A
// bare name or index in a request is copied to the first of these fields that has its type.
var identities = []string{
	"Topic", "TopicID", "Partition", "Group", "GroupID", "TransactionalID", "Key", "User",
	"ResourceType", "ResourceName", "MemberID", "InstanceID", "ProducerID", "Feature",
}

// listSources lists the response fields whose request counterparts have a different name.
var listSources = map[string][]string{
	"Coordinators":      {"CoordinatorKeys"},
	"Groups":            {"GroupIDs"},
	"Topics":            {"TopicNames"},
	"TransactionStates": {"TransactionalIDs"},
	"Results": {
		"Creations", "Filters", "Users", "Deletions", "Upsertions", "FeatureUpdates",
	},
}

// unknowns lists the fields that are -1 in an error response, although kmsg's default is 0.
var unknowns = []string{
	"BaseOffset", "HighWatermark", "LowWatermark", "Offset", "NodeID", "Port", "ProducerEpoch",
}

// A refuser builds error responses.
type refuser struct {
	code       int16
	onlyTopics bool // the levels above a topic report success
}

// refuse returns the response that gives every entry of req an error. With onlyTopics, it reports
// whether the error is confined to the topics. Not every response can tell them apart.
func refuse(req kmsg.Request, code int16, onlyTopics bool) (resp kmsg.Response, confined bool) {
	switch req.(type) {
	case *kmsg.FetchRequest:
		onlyTopics = !isSessionError(code)
	case *kmsg.MetadataRequest:
		onlyTopics = code != kerr.RebootstrapRequired.Code || req.GetVersion() < 13
	}
	resp = req.ResponseKind()
	set := refuser{code, onlyTopics}.fill(structOf(resp), structOf(req))
	if !onlyTopics {
		dropDetails(resp)
	}
	switch resp := resp.(type) {
	case *kmsg.FetchResponse, *kmsg.MetadataResponse:
		return resp, onlyTopics
	case *kmsg.DescribeLogDirsResponse:
		if resp.Version < 3 { // This version has no code at the top.
			resp.Dirs = []kmsg.DescribeLogDirsResponseDir{{ErrorCode: code}}
			return resp, false
		}
	}
	if onlyTopics && !set {
		refuser{code: code}.fill(structOf(resp), structOf(req))
	}
	return resp, onlyTopics && set
}

// dropDetails removes the entries that Kafka omits below an error of a whole request or group.
func dropDetails(resp kmsg.Response) {
	switch resp := resp.(type) {
	case *kmsg.OffsetFetchResponse:
		if resp.Version >= 2 {
			resp.Topics = nil
		}
		for i := range resp.Groups {
			resp.Groups[i].Topics = nil
		}
	case *kmsg.LeaveGroupResponse:
		resp.Members = nil
	case *kmsg.FetchResponse, *kmsg.ShareFetchResponse, *kmsg.ShareAcknowledgeResponse,
		*kmsg.OffsetDeleteResponse:
		structOf(resp).FieldByName("Topics").SetZero()
	}
}

// fill builds in out the error response to the struct in, and reports whether it set any error
// code.
func (r refuser) fill(out, in reflect.Value) (set bool) {
	for _, name := range []string{"Topic", "TopicID", "ResourceName"} {
		r.onlyTopics = r.onlyTopics && !out.FieldByName(name).IsValid()
	}
	for f, field := range out.Fields() {
		switch {
		case isEntries(f) && hasField(f.Type.Elem(), isErrorCode):
			field.SetZero()
			for _, asked := range entriesFor(f.Name, in) {
				entry := reflect.New(f.Type.Elem())
				entry.Interface().(interface{ Default() }).Default()
				identify(entry.Elem(), asked)
				set = r.fill(entry.Elem(), asked) || set
				field.Set(reflect.Append(field, entry.Elem()))
			}
		case r.onlyTopics:
		case isErrorCode(f.Name), f.Name == "AcknowledgeErrorCode" && acknowledges(in):
			field.SetInt(int64(r.code))
			set = true
		case f.Name == "ErrorMessage":
			assign(field, reflect.ValueOf(errorMessage))
		case f.Name == "RecordBatches" || f.Name == "Records":
			field.SetBytes([]byte{}) // librdkafka rejects null
		case slices.Contains(unknowns, f.Name):
			field.SetInt(-1)
		}
	}
	return set
}

func isErrorCode(field string) bool { return field == "ErrorCode" }

func acknowledges(partition reflect.Value) bool {
	return partition.FieldByName("AcknowledgementBatches").Len() > 0
}

// entriesFor returns the entries of in that correspond to a list of the response.
func entriesFor(list string, in reflect.Value) (entries []reflect.Value) {
	if in.Kind() != reflect.Struct {
		return nil
	}
	for _, name := range append([]string{list}, listSources[list]...) {
		if source := in.FieldByName(name); source.IsValid() {
			for _, entry := range source.Seq2() {
				entries = append(entries, entry)
			}
		}
	}
	if list == "Topics" { // AlterReplicaLogDirs requests by directory, responds by topic
		for _, dir := range entriesFor("Dirs", in) {
			entries = append(entries, entriesFor(list, dir)...)
		}
	}
	return entries
}

// identify copies the identity of a request's entry to the response's.
func identify(out, in reflect.Value) {
	for _, name := range identities {
		switch field := out.FieldByName(name); {
		case !field.IsValid():
		case in.Kind() != reflect.Struct:
			if assign(field, in) {
				return
			}
		case name == "User":
			assign(field, in.FieldByName("Name"))
		default:
			assign(field, in.FieldByName(name))
		}
	}
	for _, asked := range entriesFor("Entity", in) { // of AlterClientQuotas
		entity := out.FieldByName("Entity")
		entity.Set(reflect.Append(entity, asked.Convert(entity.Type().Elem())))
	}
}

// assign sets field to v if they have the same type, apart from being nullable.
func assign(field, v reflect.Value) bool {
	v = reflect.Indirect(v)
	switch {
	case !v.IsValid():
		return false
	case field.Type() == v.Type():
		field.Set(v)
	case field.Kind() == reflect.Pointer && field.Type().Elem() == v.Type():
		field.Set(copyOf(v).Addr())
	default:
		return false
	}
	return true
}

// merge adds the entries of the struct src to dst. Entries for the same group or transaction are
// combined.
func merge(dst, src reflect.Value) {
	for f, list := range src.Fields() {
		if !isEntries(f) || list.Len() == 0 {
			continue
		}
		merged := reflect.AppendSlice(reflect.Zero(f.Type), dst.FieldByIndex(f.Index))
	entries:
		for _, entry := range list.Seq2() {
			for _, have := range merged.Seq2() {
				if sameOwner(have, entry) {
					merge(have, entry)
					continue entries
				}
			}
			merged = reflect.Append(merged, entry)
		}
		dst.FieldByIndex(f.Index).Set(merged)
	}
}

func sameOwner(a, b reflect.Value) bool {
	for _, name := range []string{"Group", "GroupID", "TransactionalID", "ProducerID"} {
		if field := a.FieldByName(name); field.IsValid() {
			return field.Equal(b.FieldByName(name))
		}
	}
	return false
}
