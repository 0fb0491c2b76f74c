package cluster

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const minInsyncReplicas = "min.insync.replicas"

// alteration holds the requested config changes of one resource and their result.
type alteration struct {
	kind    kmsg.ConfigResourceType
	name    string
	ops     []configOp
	replace bool // remove the keys that ops does not list, as AlterConfigs does
	err     error
}

type configOp struct {
	op    kmsg.IncrementalAlterConfigOp
	key   string
	value *string
}

// AlterConfigs handles an AlterConfigs request.
func (c *Controller) AlterConfigs(
	ctx context.Context, req *kmsg.AlterConfigsRequest,
) *kmsg.AlterConfigsResponse {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	for _, a := range c.alter(ctx, legacyAlterations(req), req.ValidateOnly) {
		r := kmsg.AlterConfigsResponseResource{ResourceType: a.kind, ResourceName: a.name}
		r.ErrorCode, r.ErrorMessage = codeAndMessage(a.err)
		resp.Resources = append(resp.Resources, r)
	}
	return resp
}

// IncrementalAlterConfigs handles an IncrementalAlterConfigs request.
func (c *Controller) IncrementalAlterConfigs(
	ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest,
) *kmsg.IncrementalAlterConfigsResponse {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	for _, a := range c.alter(ctx, incrementalAlterations(req), req.ValidateOnly) {
		r := kmsg.NewIncrementalAlterConfigsResponseResource()
		r.ResourceType = a.kind
		r.ResourceName = a.name
		r.ErrorCode, r.ErrorMessage = codeAndMessage(a.err)
		resp.Resources = append(resp.Resources, r)
	}
	return resp
}

// CheckBrokerConfigs validates the broker resources of an AlterConfigs or IncrementalAlterConfigs
// request against this node's own settings and files, which the active controller does not have. It
// returns an error or nil for each resource.
func (c *Controller) CheckBrokerConfigs(req kmsg.Request) []error {
	var as []alteration
	switch req := req.(type) {
	case *kmsg.AlterConfigsRequest:
		as = legacyAlterations(req)
	case *kmsg.IncrementalAlterConfigsRequest:
		as = incrementalAlterations(req)
	}
	o := &c.options
	d := decider{im: c.Image(), static: o.Config, nodeID: o.NodeID, checkConfig: o.CheckConfig}
	d.alterConfigs(as)
	errs := make([]error, len(as))
	for i, a := range as {
		if a.kind == kmsg.ConfigResourceTypeBroker {
			errs[i] = a.err
		}
	}
	return errs
}

// alter proposes the alterations and returns them with their err fields set.
func (c *Controller) alter(ctx context.Context, as []alteration, validateOnly bool) []alteration {
	decided := slices.Clone(as) // the decision may outlive this call
	err := c.propose(ctx, func(d *decider) []record {
		records := d.alterConfigs(decided)
		if validateOnly {
			return nil
		}
		return records
	})
	if err == nil {
		return decided
	}
	for i := range as {
		as[i].err = err
	}
	return as
}

func legacyAlterations(req *kmsg.AlterConfigsRequest) []alteration {
	as := make([]alteration, len(req.Resources))
	for i := range req.Resources {
		r := &req.Resources[i]
		as[i] = alteration{kind: r.ResourceType, name: r.ResourceName, replace: true}
		for _, c := range r.Configs {
			as[i].ops = append(as[i].ops, configOp{
				kmsg.IncrementalAlterConfigOpSet, c.Name, c.Value,
			})
		}
	}
	return as
}

func incrementalAlterations(req *kmsg.IncrementalAlterConfigsRequest) []alteration {
	as := make([]alteration, len(req.Resources))
	for i := range req.Resources {
		r := &req.Resources[i]
		as[i] = alteration{kind: r.ResourceType, name: r.ResourceName}
		for _, c := range r.Configs {
			as[i].ops = append(as[i].ops, configOp{c.Op, c.Name, c.Value})
		}
	}
	return as
}

// alterConfigs decides each alteration independently and sets its err field.
func (d *decider) alterConfigs(as []alteration) []record {
	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	counts := map[resource]int{}
	for i := range as {
		counts[resource{as[i].kind, as[i].name}]++
	}
	var records []record
	for i := range as {
		a := &as[i]
		if counts[resource{a.kind, a.name}] > 1 {
			a.err = reject(kerr.InvalidRequest, "Each resource must appear at most once.")
			continue
		}
		var changes []record
		changes, a.err = d.alterConfig(a)
		if a.err == nil {
			records = append(records, changes...)
		}
	}
	return d.withElections(records)
}

func (d *decider) alterConfig(a *alteration) ([]record, error) {
	if err := checkOps(a.ops); err != nil {
		return nil, err
	}
	if d.clustered && a.kind == kmsg.ConfigResourceTypeBroker {
		// The broker that received the request has checked it with CheckBrokerConfigs.
		target := *d
		if id, err := strconv.ParseInt(a.name, 10, 32); err == nil {
			target.nodeID = int32(id)
		}
		d = &target
		target.checkConfig = nil
	}
	check, ok := configChecks[a.kind]
	if !ok {
		return nil, reject(kerr.InvalidRequest, "Unknown resource type %d", a.kind)
	}
	if a.kind == kmsg.ConfigResourceTypeBroker {
		if err := checkBrokerName(d, a.name); err != nil {
			return nil, err
		}
	}
	old := d.im.Config(a.kind, a.name)
	changed, err := applyOps(a, old)
	if err != nil {
		return nil, err
	}
	if err := check(d, a.name, changed, mergeConfigs(old, changed, a.replace)); err != nil {
		return nil, err
	}
	if a.replace {
		for key := range old {
			if _, ok := changed[key]; !ok {
				changed[key] = nil
			}
		}
	}
	d.holdLoweredMinimum(a, changed)
	var records []record
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		value := changed[key]
		before, had := old[key]
		if value == nil && had || value != nil && (!had || before != *value) {
			records = append(records, configRecord{a.kind, a.name, key, value})
			if a.kind == kmsg.ConfigResourceTypeGroupConfig ||
				a.kind == kmsg.ConfigResourceTypeTopic && !IsLocalSetting(key) {
				err = d.checkNotMirror()
			}
		}
	}
	return records, err
}

// checkOps rejects operations that are invalid for every resource type.
func checkOps(ops []configOp) error {
	seen := make(map[string]bool, len(ops))
	var null []string
	for _, o := range ops {
		if seen[o.key] {
			return reject(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[o.key] = true
		if o.op != kmsg.IncrementalAlterConfigOpDelete && o.value == nil {
			null = append(null, o.key)
		}
	}
	if len(null) > 0 {
		return reject(kerr.InvalidRequest, "Null value not supported for : %s",
			strings.Join(null, ", "))
	}
	for _, o := range ops {
		if o.op < kmsg.IncrementalAlterConfigOpSet || o.op > kmsg.IncrementalAlterConfigOpSubtract {
			return reject(kerr.InvalidRequest, "Unknown operation type %d for %s", o.op, o.key)
		}
	}
	return nil
}

// applyOps returns the new value of each key in a.ops. A nil value removes the key.
func applyOps(a *alteration, old map[string]string) (map[string]*string, error) {
	changed := make(map[string]*string, len(a.ops))
	for _, o := range a.ops {
		switch o.op {
		case kmsg.IncrementalAlterConfigOpSet:
			changed[o.key] = o.value
		case kmsg.IncrementalAlterConfigOpDelete:
			changed[o.key] = nil
		default:
			list, err := defaultList(a.kind, o)
			if err != nil {
				return nil, err
			}
			if current, ok := old[o.key]; ok {
				list = current
			}
			value := editList(list, *o.value, o.op == kmsg.IncrementalAlterConfigOpAppend)
			if len(value) > math.MaxInt16 {
				return nil, reject(kerr.InvalidConfig,
					"The configuration value cannot be added because it exceeds the maximum "+
						"value size of %d bytes.", math.MaxInt16)
			}
			changed[o.key] = &value
		}
	}
	return changed, nil
}

// editList adds missing elements to a comma-separated list, or removes elements from it. Whitespace
// is significant when elements are compared.
func editList(list, elements string, add bool) string {
	var parts []string
	if list != "" {
		parts = splitList(list)
	}
	for _, e := range splitList(elements) {
		i := slices.Index(parts, e)
		switch {
		case add && i < 0:
			parts = append(parts, e)
		case !add && i >= 0:
			parts = slices.Delete(parts, i, i+1)
		}
	}
	return strings.Join(parts, ",")
}

// splitList splits s like Java's String.split: it drops trailing empty elements, but the empty
// string yields one element.
func splitList(s string) []string {
	trimmed := strings.TrimRight(s, ",")
	if trimmed == "" && s != "" {
		return nil
	}
	return strings.Split(trimmed, ",")
}

// mergeConfigs returns a resource's configs after the change.
func mergeConfigs(
	old map[string]string, changed map[string]*string, replace bool,
) map[string]string {
	merged := map[string]string{}
	if !replace {
		maps.Copy(merged, old)
	}
	for key, value := range changed {
		if value == nil {
			delete(merged, key)
		} else {
			merged[key] = *value
		}
	}
	return merged
}
