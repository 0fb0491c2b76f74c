package cluster

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"

	iradix "github.com/hashicorp/go-immutable-radix"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/flex"
)

// Quota entity types.
const (
	QuotaUser     = "user"
	QuotaClientID = "client-id"
	QuotaIP       = "ip"
)

// QuotaPart is one component of a quota entity.
type QuotaPart struct {
	Type string  // QuotaClientID, QuotaUser or QuotaIP
	Name *string // nil for the default entity of the type
}

// ClientQuota holds the quotas of one entity. It is immutable.
type ClientQuota struct {
	Entity []QuotaPart // in the order client id, user, ip
	Limits map[string]float64
}

// ClientQuotas yields the quotas of all entities in a deterministic order.
func (im *Image) ClientQuotas() iter.Seq[*ClientQuota] {
	return treeValues[*ClientQuota](im.quotas.Root())
}

// HasClientQuotas reports whether any entity has a quota.
func (im *Image) HasClientQuotas() bool { return im.quotas.Len() > 0 }

// A QuotaVersion is comparable. Images with equal versions have the same quotas.
type QuotaVersion struct{ root *iradix.Node }

// QuotaVersion returns a version that other changes to the metadata leave unchanged.
func (im *Image) QuotaVersion() QuotaVersion { return QuotaVersion{im.quotas.Root()} }

// quotaRecord sets one limit of one entity; a nil value removes it.
type quotaRecord struct {
	entity []QuotaPart
	key    string
	value  *float64
}

func (q quotaRecord) encode(w *writer) {
	w.plain(keyQuota, func() {
		flex.WriteList(&w.Writer, q.entity, func(p QuotaPart) {
			w.Text(p.Type)
			w.Optional(p.Name)
			w.Tags()
		})
		w.Text(q.key)
		w.Int64(int64(math.Float64bits(*cmp.Or(q.value, new(0.0)))))
		w.Bool(q.value == nil)
	})
}

func (r *reader) quota() quotaRecord {
	part := func() QuotaPart {
		p := QuotaPart{r.Text(), r.Optional()}
		r.tags(nil)
		return p
	}
	entity := flex.ReadList(r.Count(3), part)
	q := quotaRecord{entity, r.Text(), new(math.Float64frombits(r.Fixed(8)))}
	if r.Bool() {
		q.value = nil
	}
	return q
}

// quotaKey returns the key of an entity in the image's tree.
func quotaKey(entity []QuotaPart) []byte {
	var w writer
	w.Count(len(entity))
	for _, p := range entity {
		w.Text(p.Type)
		w.Optional(p.Name)
	}
	return w.Buf
}

func (e *edit) replayQuota(rec quotaRecord) {
	key := quotaKey(rec.entity)
	next := &ClientQuota{Entity: rec.entity, Limits: map[string]float64{}}
	if v, ok := e.quotas.Get(key); ok {
		next.Limits = maps.Clone(v.(*ClientQuota).Limits)
	}
	if rec.value == nil {
		delete(next.Limits, rec.key)
	} else {
		next.Limits[rec.key] = *rec.value
	}
	if len(next.Limits) == 0 {
		e.quotas.Delete(key)
		return
	}
	e.quotas.Insert(key, next)
}

// AlterClientQuotas handles an AlterClientQuotas request. It resolves host names on the caller's
// goroutine, before the decision.
func (c *Controller) AlterClientQuotas(
	ctx context.Context, req *kmsg.AlterClientQuotasRequest,
) *kmsg.AlterClientQuotasResponse {
	unknown := unknownHosts(ctx, req)
	decide := func(d *decider) (*kmsg.AlterClientQuotasResponse, []record) {
		resp, records := d.alterClientQuotas(req, unknown)
		if req.ValidateOnly {
			return resp, nil
		}
		return resp, records
	}
	resp, err := proposeResult(ctx, c, decide)
	if err == nil {
		return resp
	}
	resp = req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	for i := range req.Entries {
		resp.Entries = append(resp.Entries, quotaResult(quotaEntity(req.Entries[i].Entity), err))
	}
	return resp
}

// unknownHosts returns the names of ip entities that are neither IP addresses nor resolvable.
func unknownHosts(ctx context.Context, req *kmsg.AlterClientQuotasRequest) map[string]bool {
	unknown := map[string]bool{}
	for i := range req.Entries {
		for _, part := range req.Entries[i].Entity {
			if part.Type != QuotaIP || part.Name == nil || *part.Name == "" {
				continue
			}
			if _, err := netip.ParseAddr(*part.Name); err == nil {
				continue
			}
			if _, err := net.DefaultResolver.LookupHost(ctx, *part.Name); err != nil {
				unknown[*part.Name] = true
			}
		}
	}
	return unknown
}

// alterClientQuotas decides each entry independently. A duplicate entity gets a single error
// result, although its first entry takes effect.
func (d *decider) alterClientQuotas(
	req *kmsg.AlterClientQuotasRequest, unknownHosts map[string]bool,
) (*kmsg.AlterClientQuotasResponse, []record) {
	resp := req.ResponseKind().(*kmsg.AlterClientQuotasResponse)
	rows := map[string]int{} // entity -> index in resp.Entries
	var records []record
	for i := range req.Entries {
		entity := quotaEntity(req.Entries[i].Entity)
		ops := req.Entries[i].Ops
		key := string(quotaKey(entity))
		row, seen := rows[key]
		var err error
		if seen || hasDuplicateKey(ops) {
			err = reject(kerr.InvalidRequest, "Ignoring duplicate entity %s",
				formatQuotaEntity(entity))
		} else {
			var changes []record
			changes, err = d.alterQuota(entity, ops, unknownHosts)
			records = append(records, changes...)
		}
		if seen {
			resp.Entries[row] = quotaResult(entity, err)
			continue
		}
		rows[key] = len(resp.Entries)
		resp.Entries = append(resp.Entries, quotaResult(entity, err))
	}
	return resp, records
}

func (d *decider) alterQuota(
	entity []QuotaPart, ops []kmsg.AlterClientQuotasRequestEntryOp, unknownHosts map[string]bool,
) ([]record, error) {
	kinds, err := limitsOf(entity, unknownHosts)
	if err != nil {
		return nil, err
	}
	var current map[string]float64
	if v, ok := d.im.quotas.Get(quotaKey(entity)); ok {
		current = v.(*ClientQuota).Limits
	}
	var records []record
	for i := range ops {
		o := &ops[i]
		before, had := current[o.Key]
		if o.Remove {
			if had {
				records = append(records, quotaRecord{entity, o.Key, nil})
			}
			continue
		}
		if err := kinds.check(o.Key, o.Value); err != nil {
			return nil, err
		}
		if !had || before != o.Value {
			value := o.Value // the record must not alias the request
			records = append(records, quotaRecord{entity, o.Key, &value})
		}
	}
	return records, nil
}

// quotaOrder is the order of an entity's parts. It matches the iteration order of Kafka's hash map.
var quotaOrder = []string{QuotaClientID, QuotaUser, QuotaIP}

// quotaEntity returns the parts in quotaOrder, with unknown types last. The last part of a
// duplicate type wins.
func quotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) []QuotaPart {
	var entity []QuotaPart
	at := map[string]int{}
	for _, p := range parts {
		if i, ok := at[p.Type]; ok {
			entity[i].Name = p.Name
			continue
		}
		at[p.Type] = len(entity)
		entity = append(entity, QuotaPart{p.Type, p.Name})
	}
	rank := func(p QuotaPart) uint { return uint(slices.Index(quotaOrder, p.Type)) }
	slices.SortStableFunc(entity,
		func(a, b QuotaPart) int { return cmp.Compare(rank(a), rank(b)) })
	return entity
}

func formatQuotaEntity(entity []QuotaPart) string {
	var parts []string
	for _, p := range entity {
		name := "null"
		if p.Name != nil {
			name = *p.Name
		}
		parts = append(parts, p.Type+"="+name)
	}
	return fmt.Sprintf("ClientQuotaEntity(entries={%s})", strings.Join(parts, ", "))
}

func hasDuplicateKey(ops []kmsg.AlterClientQuotasRequestEntryOp) bool {
	seen := make(map[string]bool, len(ops))
	for i := range ops {
		if seen[ops[i].Key] {
			return true
		}
		seen[ops[i].Key] = true
	}
	return false
}

func quotaResult(entity []QuotaPart, err error) kmsg.AlterClientQuotasResponseEntry {
	e := kmsg.NewAlterClientQuotasResponseEntry()
	e.ErrorCode, e.ErrorMessage = codeAndMessage(err)
	for _, p := range entity {
		part := kmsg.AlterClientQuotasResponseEntryEntity{Type: p.Type, Name: p.Name}
		e.Entity = append(e.Entity, part)
	}
	return e
}

// limitKinds maps the valid quota keys of an entity type to their value type and maximum.
type limitKinds map[string]limitKind

type limitKind struct {
	name string // Kafka's name of an integer type; "" if fractions are allowed
	max  float64
}

var (
	clientLimits = limitKinds{
		"producer_byte_rate":       {"a LONG", math.MaxInt64},
		"consumer_byte_rate":       {"a LONG", math.MaxInt64},
		"request_percentage":       {"", math.MaxFloat64},
		"controller_mutation_rate": {"", math.MaxFloat64},
	}
	ipLimits = limitKinds{"connection_creation_rate": {"an INT", math.MaxInt32}}
)

// limitsOf validates an entity and returns the limits that it supports.
func limitsOf(entity []QuotaPart, unknownHosts map[string]bool) (limitKinds, error) {
	if len(entity) == 0 {
		return nil, reject(kerr.InvalidRequest, "Invalid empty client quota entity")
	}
	for _, p := range entity {
		if !slices.Contains(quotaOrder, p.Type) {
			return nil, reject(kerr.InvalidRequest, "Unhandled client quota entity type: %s",
				p.Type)
		}
		if p.Name != nil && *p.Name == "" {
			return nil, reject(kerr.InvalidRequest, "Empty %s not supported", p.Type)
		}
	}
	last := entity[len(entity)-1]
	switch {
	case last.Type != QuotaIP:
		return clientLimits, nil
	case len(entity) > 1:
		return nil, reject(kerr.InvalidRequest, "Invalid quota entity combination, IP entity "+
			"shouldnot be combined with User or ClientId")
	case last.Name != nil && unknownHosts[*last.Name]:
		return nil, reject(kerr.InvalidRequest, "%s is not a valid IP or resolvable host.",
			*last.Name)
	}
	return ipLimits, nil
}

func (kinds limitKinds) check(key string, value float64) error {
	kind, ok := kinds[key]
	switch {
	case !ok:
		return reject(kerr.InvalidRequest, "Invalid configuration key %s", key)
	case math.IsNaN(value) || math.IsInf(value, 0):
		return reject(kerr.InvalidRequest, "Quota %s must be a finite number", key)
	case value <= 0:
		return reject(kerr.InvalidRequest, "Quota %s must be greater than 0", key)
	case value > kind.max:
		return reject(kerr.InvalidRequest, "Proposed value for %s is too large for %s.",
			key, kind.name)
	case kind.name != "" && math.Mod(value, 1) > 1e-6:
		return reject(kerr.InvalidRequest, "%s cannot be a fractional value.", key)
	}
	return nil
}
