package apply

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/admin"
	"oncelog/internal/declare"
	"oncelog/internal/shared"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/survey"
)

// topicsPerRead keeps a response to DescribeConfigs below a few megabytes.
const topicsPerRead = 1000

var errIncomplete = errors.New("the broker's response is incomplete")

// Read returns all that a file can describe.
func Read(ctx context.Context, a admin.Admin) (*declare.State, error) {
	s, err := read(ctx, a, nil)
	if err == nil {
		s.HidesTopics, err = hidesTopics(ctx, a.Cluster(), s.ACLs)
	}
	return s, err
}

// UsersAndACLs returns those of the controller's latest metadata.
func UsersAndACLs(ctx context.Context, a admin.Admin) ([]string, []security.ACL, error) {
	var s declare.State
	err := catchUp(ctx, a.Cluster())
	if err == nil {
		err = readUsers(ctx, a, &s)
	}
	if err == nil {
		err = readACLs(ctx, a, &s)
	}
	return slices.Sorted(maps.Keys(s.Users)), s.ACLs, err
}

// hidesTopics asks for the names in the ACLs, and for a name that only an ACL for all topics
// covers. A broker refuses a name whether its topic exists or not.
func hidesTopics(ctx context.Context, c survey.Cluster, acls []security.ACL) (bool, error) {
	names := []string{rand.Text()}
	for _, a := range acls {
		if a.Resource.Type == kmsg.ACLResourceTypeTopic && a.Resource.Name != security.Wildcard {
			names = append(names, a.Resource.Name)
		}
	}
	for batch := range slices.Chunk(slices.Compact(names), topicsPerRead) {
		meta, err := survey.Metadata(ctx, c, batch)
		if err != nil {
			return false, err
		}
		for _, row := range meta.Topics {
			if row.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				return true, nil
			}
		}
	}
	return false, nil
}

// read returns the parts of the state that a file needs, or all parts if f is nil.
func read(ctx context.Context, a admin.Admin, f *declare.File) (*declare.State, error) {
	c := a.Cluster()
	s := &declare.State{}
	needs := func(section string) bool { return f == nil || f.Has(section) }
	if err := catchUp(ctx, c); err != nil {
		return nil, err
	}
	if needs(declare.Settings) {
		settings, _, err := survey.DescribeSettings(ctx, c, "")
		if err == nil {
			s.Settings, err = readSettings(ctx, c, settings.Shared)
		}
		if err != nil {
			return nil, explainRead(declare.Settings, err)
		}
		s.NodeSettings = nodeSettings(settings.Nodes)
		b, err := survey.DescribeBucket(ctx, c)
		s.IsNew = err == nil && b.Empty && b.LastPoint.IsZero()
	}
	for _, part := range []struct {
		section  string
		isNeeded bool
		read     func() error
	}{
		{declare.Topics, needs(declare.Topics), func() error { return readTopics(ctx, c, f, s) }},
		{declare.Users, needs(declare.Users) || needs(declare.Rights),
			func() error { return readUsers(ctx, a, s) }},
		{declare.Rights, needs(declare.Rights), func() error { return readACLs(ctx, a, s) }},
		{declare.Quotas, needs(declare.Quotas), func() error { return readQuotas(ctx, c, s) }},
	} {
		if !part.isNeeded {
			continue
		}
		if err := part.read(); err != nil {
			return nil, explainRead(part.section, err)
		}
	}
	return s, nil
}

// catchUp has the broker read the controller's latest metadata. A broker that is cut off would
// report an old state, which might match the file. No such request is open to every caller.
func catchUp(ctx context.Context, c survey.Cluster) error {
	req := &kmsg.ListPartitionReassignmentsRequest{
		TimeoutMillis: timeoutMillis, Topics: []kmsg.ListPartitionReassignmentsRequestTopic{},
	}
	resp, err := req.RequestWith(ctx, survey.At(c, survey.AnyNode))
	if err != nil || resp.ErrorCode == 0 || resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
		return err
	}
	return fmt.Errorf("the broker has no contact with the controller, so its state may be old: %w",
		survey.CodeError(resp.ErrorCode, resp.ErrorMessage))
}

func explainRead(section string, err error) error {
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return fmt.Errorf("this user may not read the %s: allow it describe and describe-configs "+
			`on "cluster:"`, section)
	}
	return err
}

func describeConfigs(
	ctx context.Context, c survey.Cluster, node int32, kind kmsg.ConfigResourceType, names []string,
) ([]kmsg.DescribeConfigsResponseResource, error) {
	req := &kmsg.DescribeConfigsRequest{Version: 4}
	for _, name := range names {
		req.Resources = append(req.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
	}
	resp, err := req.RequestWith(ctx, survey.At(c, node))
	if err != nil || len(resp.Resources) != len(names) {
		return nil, cmp.Or(err, errIncomplete)
	}
	return resp.Resources, nil
}

func describeDefaults(
	ctx context.Context, c survey.Cluster, node int32,
) ([]kmsg.DescribeConfigsResponseResource, error) {
	return describeConfigs(ctx, c, node, kmsg.ConfigResourceTypeBroker, []string{""})
}

// readSettings joins the dynamic settings with those that the nodes take at their start.
func readSettings(
	ctx context.Context, c survey.Cluster, atStart map[string]string,
) (map[string]string, error) {
	rows, err := describeDefaults(ctx, c, survey.AnyNode)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for key, value := range atStart {
		if !shared.IsDynamic(key) {
			values[key] = value
		}
	}
	for _, e := range rows[0].Configs {
		if e.Value != nil && shared.IsDynamic(e.Name) && !declare.IsOfPod(e.Name) {
			values[e.Name] = *e.Value
		}
	}
	return values, survey.CodeError(rows[0].ErrorCode, rows[0].ErrorMessage)
}

func nodeSettings(nodes []report.NodeSettings) (all []map[string]string) {
	for _, n := range nodes {
		if n.Error != "" {
			return nil
		}
		own := map[string]string{}
		for _, setting := range n.Settings {
			own[setting.Key] = setting.Value
		}
		if n.Broker {
			all = append(all, own)
		}
	}
	return all
}

func readTopics(ctx context.Context, c survey.Cluster, f *declare.File, s *declare.State) error {
	meta, err := survey.Metadata(ctx, c, nil)
	if err != nil {
		return err
	}
	s.Topics = map[string]declare.TopicState{}
	for _, row := range meta.Topics {
		if row.IsInternal || row.Topic == nil || len(row.Partitions) == 0 {
			continue
		}
		t := declare.TopicState{
			ID: row.TopicID, Partitions: len(row.Partitions),
			Replicas: len(row.Partitions[0].Replicas), Holders: Holders(row),
			Own: map[string]string{}, Inherited: map[string]string{},
		}
		for _, p := range row.Partitions { // A reassignment adds replicas for a while.
			t.Replicas = min(t.Replicas, len(p.Replicas))
		}
		s.Topics[*row.Topic] = t
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Topics)), func(name string) bool {
		return f != nil && f.Topics[name].Line == 0
	})
	for batch := range slices.Chunk(names, topicsPerRead) {
		rows, err := describeConfigs(ctx, c, survey.AnyNode, kmsg.ConfigResourceTypeTopic, batch)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if err := addTopicSettings(s, row); err != nil {
				return fmt.Errorf("the settings of the topic %s: %w", row.ResourceName, err)
			}
		}
	}
	if f == nil {
		return nil
	}
	return readDefaults(ctx, c, f, s)
}

func addTopicSettings(s *declare.State, row kmsg.DescribeConfigsResponseResource) error {
	t, wasAsked := s.Topics[row.ResourceName]
	if !wasAsked {
		return errIncomplete
	}
	if row.ErrorCode == kerr.UnknownTopicOrPartition.Code { // It has just been deleted.
		delete(s.Topics, row.ResourceName)
		return nil
	}
	for _, e := range row.Configs {
		switch {
		case e.Value == nil:
		case e.Source == kmsg.ConfigSourceDynamicTopicConfig:
			t.Own[e.Name] = *e.Value
		default:
			t.Inherited[e.Name] = *e.Value
		}
	}
	return survey.CodeError(row.ErrorCode, row.ErrorMessage)
}

func readUsers(ctx context.Context, a admin.Admin, s *declare.State) error {
	names, err := a.Users(ctx)
	s.Users = map[string][]int8{}
	for _, name := range names {
		s.Users[name] = nil
	}
	return err
}

func readACLs(ctx context.Context, a admin.Admin, s *declare.State) (err error) {
	s.ACLs, err = a.ACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) {
		return nil
	}
	return err
}

func readQuotas(ctx context.Context, c survey.Cluster, s *declare.State) error {
	quotas, err := survey.ListQuotas(ctx, c)
	s.Quotas = map[declare.Limit]float64{}
	for _, q := range quotas {
		limit := declare.Limit{Key: q.Key}
		for i, kind := range declare.EntityTypes {
			if name, has := q.Entity[kind]; name != nil {
				limit.Entity[i].Name = *name
			} else {
				limit.Entity[i].Each = has
			}
		}
		s.Quotas[limit] = q.Value
	}
	return err
}
