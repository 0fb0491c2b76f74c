package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
)

// A pass reads the ACLs and the settings from one broker. If that is cut off from its controller,
// it still answers, with those of an earlier time. So the mirror allows more or keeps less only if
// all other brokers agree, and a cutover needs that in any case.

var errDisagree = errors.New("its brokers report different ACLs or settings, as when one is cut " +
	"off from the controller")

// The requests that read the ACLs and quotas, and the settings of topics and groups.
var (
	accessReads   = []kmsg.Key{kmsg.DescribeACLs, kmsg.DescribeClientQuotas}
	settingsReads = []kmsg.Key{kmsg.DescribeConfigs, kmsg.ListConfigResources}
)

// A reading is a request, with the facts of its response that all brokers must share.
type reading struct {
	request kmsg.Request
	facts   map[string]bool
}

// factsOf leaves out the order of a response, and the defaults, which may differ by broker.
func factsOf(resp kmsg.Response) map[string]bool {
	facts := map[string]bool{}
	add := func(parts ...any) { facts[fmt.Sprintf("%#v", parts)] = true }
	switch resp := resp.(type) {
	case *kmsg.DescribeACLsResponse:
		add(resp.ErrorCode)
		for _, r := range resp.Resources {
			for _, e := range r.ACLs {
				add(r.ResourceType, r.ResourceName, r.ResourcePatternType, e.Principal, e.Host,
					e.Operation, e.PermissionType)
			}
		}
	case *kmsg.ListConfigResourcesResponse:
		for _, r := range resp.ConfigResources {
			add(r.Name)
		}
	case *kmsg.DescribeClientQuotasResponse:
		for _, e := range resp.Entries {
			var entity []string
			for _, part := range e.Entity {
				entity = append(entity, part.Type+"="+*cmp.Or(part.Name, new("")))
			}
			slices.Sort(entity)
			for _, v := range e.Values {
				add(entity, v.Key, v.Value)
			}
		}
	case *kmsg.DescribeConfigsResponse:
		for _, r := range resp.Resources {
			add(r.ResourceName, r.ErrorCode)
			for _, e := range r.Configs {
				isOwn := e.Source == kmsg.ConfigSourceDynamicTopicConfig ||
					config.Source(e.Source) == config.DynamicGroup
				if isOwn && e.Value != nil {
					add(r.ResourceName, e.Name, *e.Value)
				}
			}
		}
	}
	return facts
}

// readRules asks the layout's broker, and keeps the answer for checkAgreement.
func readRules[Resp kmsg.Response](c *settingsCopy, req kmsg.Request) (Resp, error) {
	resp, err := ask[Resp](c.ctx, c.link.source, c.layout.from, req)
	if err == nil && len(c.otherBrokers()) > 0 {
		c.readings = append(c.readings, reading{req, factsOf(resp)})
	}
	return resp, err
}

func (c *settingsCopy) otherBrokers() []string {
	return slices.DeleteFunc(c.layout.addresses(),
		func(address string) bool { return address == c.layout.from })
}

// checkAgreement repeats the pass's requests of some kinds at the other brokers.
func (c *settingsCopy) checkAgreement(kinds []kmsg.Key) error {
	for _, r := range c.readings {
		if !slices.Contains(kinds, kmsg.Key(r.request.Key())) {
			continue
		}
		err := each(c.otherBrokers(), func(address string) error {
			resp, err := c.link.source.request(c.ctx, address, cloneRequest(r.request))
			if err == nil && !maps.Equal(r.facts, factsOf(resp)) {
				err = errDisagree
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// cloneRequest returns a copy of a request, whose version a connection may set.
func cloneRequest(req kmsg.Request) kmsg.Request {
	clone := reflect.New(reflect.TypeOf(req).Elem())
	clone.Elem().Set(reflect.ValueOf(req).Elem())
	return clone.Interface().(kmsg.Request)
}
