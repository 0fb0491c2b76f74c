package report

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestNamesArriveUnchanged(t *testing.T) {
	for _, name := range []string{"", "a/b\"\x00", "\xff\xfe", strings.Repeat("\xff", 32767)} {
		sent := Query{"kind", name}
		req := kmsg.NewPtrDescribeClusterRequest()
		if err := req.ReadFrom(sent.Request().AppendTo(nil)); err != nil || !Asked(req) {
			t.Fatalf("%.20q: not a query: %v", name, err)
		}
		if got, err := QueryOf(req); got != sent || err != nil {
			t.Errorf("%.20q: got %.20q, %v", name, got.Name, err)
		}
	}
}

func TestQueriesAndAnswersAreBounded(t *testing.T) {
	if _, err := QueryOf(Query{Name: strings.Repeat("x", MaxQueryBytes)}.Request()); err == nil {
		t.Error("a query beyond the limit was read")
	}
	resp := kmsg.NewPtrDescribeClusterResponse()
	if Put(resp, strings.Repeat("x", MaxAnswerBytes)) == nil {
		t.Error("an answer beyond the limit was added")
	}
	if err := Read(resp, new(string)); !errors.Is(err, ErrUnsupported) {
		t.Errorf("a response without a report: %v", err)
	}
}

func FuzzQuery(f *testing.F) {
	for _, seed := range []string{"", "null", `{"kind":"a","name":"/w=="}`, `{"name":"!"}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		req := kmsg.NewPtrDescribeClusterRequest()
		req.UnknownTags.Set(tag, data)
		if q, err := QueryOf(req); err == nil && len(data) < MaxQueryBytes/8 {
			if again, err := QueryOf(q.Request()); again != q || err != nil {
				t.Errorf("%q became %q, %v", q, again, err)
			}
		}
	})
}
