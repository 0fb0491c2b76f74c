package server

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotaParts parses an entity such as "user=anna,client-ID=<default>".
func quotaParts(s string) (types []string, names []*string) {
	for part := range strings.SplitSeq(s, ",") {
		kind, name, _ := strings.Cut(part, "=")
		types = append(types, kind)
		if name == "<default>" {
			names = append(names, nil)
		} else {
			names = append(names, &name)
		}
	}
	return types, names
}

// setQuota sets a quota, or removes it if value is NaN.
func (c *client) setQuota(version int16, entity, key string, value float64) string {
	c.t.Helper()
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Version = version
	e := kmsg.NewAlterClientQuotasRequestEntry()
	types, names := quotaParts(entity)
	for i := range types {
		e.Entity = append(e.Entity, kmsg.AlterClientQuotasRequestEntryEntity{
			Type: types[i], Name: names[i],
		})
	}
	e.Ops = []kmsg.AlterClientQuotasRequestEntryOp{
		{Key: key, Value: value, Remove: math.IsNaN(value)},
	}
	req.Entries = append(req.Entries, e)
	got := do(c, req).Entries[0]
	return fmt.Sprint(codeName(got.ErrorCode), " ", orNull(got.ErrorMessage))
}

// describeQuotas queries quotas with a filter such as "user=anna", "user=<default>" or "user=*".
func (c *client) describeQuotas(version int16, strict bool, filter string) string {
	c.t.Helper()
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Version = version
	req.Strict = strict
	if filter != "" {
		types, names := quotaParts(filter)
		for i := range types {
			component := kmsg.DescribeClientQuotasRequestComponent{
				EntityType: types[i], Match: names[i],
			}
			switch {
			case names[i] == nil:
				component.MatchType = 1
			case *names[i] == "*":
				component.MatchType = 2
				component.Match = nil
			case strings.HasPrefix(*names[i], "?"): // "?N" is match type N without a name
				fmt.Sscan((*names[i])[1:], (*int8)(&component.MatchType))
				component.Match = nil
			}
			req.Components = append(req.Components, component)
		}
	}
	resp := do(c, req)
	if resp.ErrorCode != 0 {
		if resp.Entries != nil {
			c.t.Errorf("%s: entries despite an error", filter)
		}
		return fmt.Sprint(codeName(resp.ErrorCode), " ", orNull(resp.ErrorMessage))
	}
	if resp.Entries == nil || orNull(resp.ErrorMessage) != "" {
		c.t.Errorf("%s: null entries, or message %s", filter, orNull(resp.ErrorMessage))
	}
	var rows []string
	for _, e := range resp.Entries {
		var parts, values []string
		for _, p := range e.Entity {
			name := "<default>"
			if p.Name != nil {
				name = *p.Name
			}
			parts = append(parts, p.Type+"="+name)
		}
		for _, v := range e.Values {
			values = append(values, fmt.Sprintf("%s=%v", v.Key, v.Value))
		}
		rows = append(rows, strings.Join(parts, ",")+":"+strings.Join(values, ","))
	}
	slices.Sort(rows)
	return strings.Join(rows, " ")
}

// Filters select the same quotas as in Apache Kafka.
func TestClientQuotas(t *testing.T) {
	c := dial(t, startServer(t))
	for i, entity := range []string{
		"user=anna", "user=<default>", "client-id=c", "client-id=<default>",
		"user=anna,client-id=c", "user=<default>,client-id=<default>",
	} {
		got := c.setQuota(int16(i%2), entity, "consumer_byte_rate", float64(i+1))
		if got != "0 null" {
			t.Fatalf("%s: %s", entity, got)
		}
	}
	if got := c.setQuota(1, "ip=127.0.0.1", "connection_creation_rate", 7); got != "0 null" {
		t.Fatal(got)
	}
	equal(t, "response", c.setQuota(1, "ip=127.0.0.1", "connection_creation_rate", 1.5),
		"INVALID_REQUEST connection_creation_rate cannot be a fractional value.")
	c.setQuota(1, "user=anna", "request_percentage", 12.5)
	for _, row := range []struct{ filter, loose, strict string }{
		{"user=anna", "client-id=c,user=anna:consumer_byte_rate=5 " +
			"user=anna:consumer_byte_rate=1,request_percentage=12.5",
			"user=anna:consumer_byte_rate=1,request_percentage=12.5"},
		{"user=<default>", "client-id=<default>,user=<default>:consumer_byte_rate=6 " +
			"user=<default>:consumer_byte_rate=2", "user=<default>:consumer_byte_rate=2"},
		{"client-id=*", "client-id=<default>,user=<default>:consumer_byte_rate=6 " +
			"client-id=<default>:consumer_byte_rate=4 client-id=c,user=anna:consumer_byte_rate=5 " +
			"client-id=c:consumer_byte_rate=3",
			"client-id=<default>:consumer_byte_rate=4 client-id=c:consumer_byte_rate=3"},
		{"user=anna,client-id=c", "client-id=c,user=anna:consumer_byte_rate=5",
			"client-id=c,user=anna:consumer_byte_rate=5"},
		{"ip=*", "ip=127.0.0.1:connection_creation_rate=7",
			"ip=127.0.0.1:connection_creation_rate=7"},
		{"user=nobody", "", ""},
		{"ip=*,user=*",
			"INVALID_REQUEST Invalid entity filter component combination. IP filter component " +
				"should not be used with user or clientId filter component.", ""},
		{"user=*,user=*",
			"INVALID_REQUEST Entity type user cannot appear more than once in the filter.", ""},
		{"group=*", "UNSUPPORTED_VERSION Unsupported entity type group", ""},
		{"=*", "INVALID_REQUEST Invalid empty entity type.", ""},
		{"user=?3", "INVALID_REQUEST Unknown match type 3", ""},
		{"user=?0", "INVALID_REQUEST Request specified MATCH_TYPE_EXACT, but set match string " +
			"to null.", ""},
	} {
		for version := range int16(2) {
			if got := c.describeQuotas(version, false, row.filter); got != row.loose {
				t.Errorf("v%d %s:\n got %s\nwant %s", version, row.filter, got, row.loose)
			}
			want := row.strict
			if strings.HasPrefix(row.loose, "INVALID_REQUEST") ||
				strings.HasPrefix(row.loose, "UNSUPPORTED_VERSION") {
				want = row.loose
			}
			if got := c.describeQuotas(version, true, row.filter); got != want {
				t.Errorf("v%d %s strict:\n got %s\nwant %s", version, row.filter, got, want)
			}
		}
	}
	if got := c.describeQuotas(1, true, ""); got != "" {
		t.Errorf("empty strict filter: %s", got)
	}
	if got := strings.Count(c.describeQuotas(1, false, ""), " "); got != 6 {
		t.Errorf("all: %d", got+1)
	}
	if got := c.setQuota(1, "user=anna", "request_percentage", math.NaN()); got != "0 null" {
		t.Error(got)
	}
	if got := c.describeQuotas(1, true, "user=anna"); got != "user=anna:consumer_byte_rate=1" {
		t.Error(got)
	}
}
