package apply

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/declare"
	"oncelog/protocol/report"
	"oncelog/security"
	"oncelog/survey"
)

const (
	// namesPerRequest lets a broker open the partitions of one request within its timeout.
	namesPerRequest = 500
	aclsPerRequest  = 10_000 // as in Kafka
	timeoutMillis   = 25_000 // below the client's own timeout
)

// A mode says whether a request changes anything.
type mode bool

const (
	validate mode = true
	execute  mode = false
)

func (r *Run) anyNode() kmsg.Requestor { return survey.At(r.Admin.Cluster(), survey.AnyNode) }

// sendAll stops at the first refusal.
func (r *Run) sendAll(ctx context.Context, plan declare.Plan, m mode) error {
	var settings []declare.Change
	for _, step := range plan.Steps {
		if step[0].Kind == declare.KindSetting && m == validate {
			// Settings may be valid only together, so they are checked with the earlier ones.
			settings = append(settings, step...)
			step = settings
		}
		for _, batch := range batches(step) {
			if err := r.send(ctx, batch, m); err != nil {
				return err
			}
			for _, c := range batch {
				delete(r.unsent, c.Subject())
			}
		}
	}
	return nil
}

// batches splits a step. The changes of one topic or one entity stay together.
func batches(step []declare.Change) (all [][]declare.Change) {
	limit := namesPerRequest
	if step[0].Kind == declare.KindRight {
		limit = aclsPerRequest
	}
	for groups := range slices.Chunk(byName(step), limit) {
		all = append(all, slices.Concat(groups...))
	}
	return all
}

// byName returns the runs of changes that have the same name.
func byName(changes []declare.Change) (groups [][]declare.Change) {
	for i, c := range changes {
		if i == 0 || c.Name != changes[i-1].Name {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], c)
	}
	return groups
}

func (r *Run) send(ctx context.Context, changes []declare.Change, m mode) (err error) {
	switch first := changes[0]; {
	case first.Kind == declare.KindTopic && first.Action == declare.Add:
		err = r.createTopics(ctx, changes, m)
	case first.Kind == declare.KindPartitions:
		err = r.growTopics(ctx, changes, m)
	case first.Kind == declare.KindTopicSetting:
		err = r.alterTopics(ctx, changes, m)
	case first.Kind == declare.KindSetting:
		err = r.alterSettings(ctx, changes, m)
	case first.Kind == declare.KindQuota:
		err = r.alterQuotas(ctx, changes, m)
	case first.Kind == declare.KindTopic && m == validate:
		err = r.checkDeletions(ctx, changes)
	case first.Kind == declare.KindTopic:
		err = r.deleteTopics(ctx, changes)
	case m == validate: // Kafka cannot validate users and ACLs, so package declare has.
	case first.Kind == declare.KindUser:
		err = r.alterUsers(ctx, changes)
	default:
		err = r.alterACLs(ctx, changes)
	}
	// The size of a request depends on the broker's default number of partitions.
	isTooLarge := errors.Is(err, kerr.PolicyViolation) &&
		strings.Contains(strings.ToLower(err.Error()), "excessively large")
	if half := len(changes) / 2; isTooLarge && half > 0 {
		if err := r.send(ctx, changes[:half], m); err != nil {
			return err
		}
		return r.send(ctx, changes[half:], m)
	}
	return err
}

// failure returns the error for a row of a response, with the line of the change that has its name.
func failure(changes []declare.Change, name string, code int16, message *string) error {
	err := survey.CodeError(code, message)
	named := slices.DeleteFunc(slices.Clone(changes),
		func(c declare.Change) bool { return c.Name != name })
	if len(named) == 0 {
		return err
	}
	return blame(named, err)
}

// blame returns err with the change whose key it mentions, or else with the first change.
func blame(changes []declare.Change, err error) error {
	if err == nil {
		return nil
	}
	i := slices.IndexFunc(changes,
		func(c declare.Change) bool { return strings.Contains(err.Error(), cmp.Or(c.Key, c.Name)) })
	return changes[max(i, 0)].Failure(err)
}

func (r *Run) createTopics(ctx context.Context, changes []declare.Change, m mode) error {
	// In this version, a quota delays the response and refuses no topic.
	req := &kmsg.CreateTopicsRequest{
		Version: 5, TimeoutMillis: timeoutMillis, ValidateOnly: m == validate,
	}
	for _, c := range changes {
		t := kmsg.CreateTopicsRequestTopic{
			Topic: c.Name, NumPartitions: int32(cmp.Or(c.Partitions, -1)),
			ReplicationFactor: int16(cmp.Or(c.Replicas, -1)),
		}
		for _, key := range slices.Sorted(maps.Keys(c.Settings)) {
			t.Configs = append(t.Configs,
				kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(c.Settings[key])})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := req.RequestWith(ctx, r.anyNode())
	if err != nil || len(resp.Topics) != len(changes) {
		return cmp.Or(err, errIncomplete)
	}
	for _, row := range resp.Topics {
		// The next comparison finds what differs in a topic that another client has just created.
		if row.ErrorCode != 0 && row.ErrorCode != kerr.TopicAlreadyExists.Code {
			return failure(changes, row.Topic, row.ErrorCode, row.ErrorMessage)
		}
	}
	return nil
}

func (r *Run) growTopics(ctx context.Context, changes []declare.Change, m mode) error {
	req := &kmsg.CreatePartitionsRequest{
		Version: 2, TimeoutMillis: timeoutMillis, ValidateOnly: m == validate,
	}
	for _, c := range changes {
		req.Topics = append(req.Topics,
			kmsg.CreatePartitionsRequestTopic{Topic: c.Name, Count: int32(c.Partitions)})
	}
	resp, err := req.RequestWith(ctx, r.anyNode())
	if err != nil || len(resp.Topics) != len(changes) {
		return cmp.Or(err, errIncomplete)
	}
	for _, row := range resp.Topics {
		// INVALID_PARTITIONS means that another client has just added partitions.
		if row.ErrorCode != 0 && row.ErrorCode != kerr.InvalidPartitions.Code {
			return failure(changes, row.Topic, row.ErrorCode, row.ErrorMessage)
		}
	}
	return nil
}

func (r *Run) alterTopics(ctx context.Context, changes []declare.Change, m mode) error {
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1, ValidateOnly: m == validate}
	for _, group := range byName(changes) {
		resource := kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: group[0].Name,
		}
		for _, c := range group {
			e := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Key, Value: c.To}
			if c.Action == declare.Remove {
				e.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			resource.Configs = append(resource.Configs, e)
		}
		req.Resources = append(req.Resources, resource)
	}
	resp, err := req.RequestWith(ctx, r.anyNode())
	if err != nil || len(resp.Resources) != len(req.Resources) {
		return cmp.Or(err, errIncomplete)
	}
	for _, row := range resp.Resources {
		if row.ErrorCode != 0 {
			return failure(changes, row.ResourceName, row.ErrorCode, row.ErrorMessage)
		}
	}
	return nil
}

// checkDeletions asks for what DeleteTopics would refuse, because that cannot only validate.
func (r *Run) checkDeletions(ctx context.Context, changes []declare.Change) error {
	const key = "delete.topic.enable"
	// A caller who may not read the setting learns of it from the deletion, which comes last.
	settings, _, _ := survey.DescribeSettings(ctx, r.Admin.Cluster(), key)
	if values := survey.ValuesOf(&settings, key, "").Values; len(values) == 1 &&
		values[0].Value == "false" {
		return changes[0].Failure(errors.New(key + " is false: keep the topic in the file"))
	}
	req := &kmsg.MetadataRequest{Version: 12, IncludeTopicAuthorizedOperations: true}
	for _, c := range changes {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(c.Name)})
	}
	resp, err := req.RequestWith(ctx, r.anyNode())
	if err != nil {
		return err
	}
	for _, row := range resp.Topics {
		mayDelete := row.AuthorizedOperations&(1<<kmsg.ACLOperationDelete) != 0
		if row.ErrorCode == 0 && row.Topic != nil && !mayDelete {
			return failure(changes, *row.Topic, kerr.TopicAuthorizationFailed.Code,
				new("this user may not delete it: allow that, or keep the topic in the file"))
		}
	}
	return nil
}

func (r *Run) deleteTopics(ctx context.Context, changes []declare.Change) error {
	req := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: timeoutMillis}
	report.AskForDeletions(req)
	names := map[[16]byte]string{}
	for _, c := range changes {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{TopicID: c.TopicID})
		names[c.TopicID] = c.Name
	}
	resp, err := req.RequestWith(ctx, r.anyNode())
	if err != nil || len(resp.Topics) != len(changes) {
		return cmp.Or(err, errIncomplete)
	}
	if r.Deletions == nil {
		r.Deletions = map[string]report.Deletion{}
	}
	for _, row := range resp.Topics {
		switch {
		case row.ErrorCode == 0:
			r.Deletions[names[row.TopicID]] = report.DeletionOf(&row)
		case err == nil && row.ErrorCode != kerr.UnknownTopicID.Code:
			err = failure(changes, names[row.TopicID], row.ErrorCode, row.ErrorMessage)
		}
	}
	return err
}

func (r *Run) alterSettings(ctx context.Context, changes []declare.Change, m mode) error {
	values := Settings{}
	for _, c := range changes {
		values[c.Name] = c.To
	}
	if m == validate {
		return blame(changes, values.Check(ctx, r.Admin.Cluster()))
	}
	return blame(changes, values.Apply(ctx, r.Admin.Cluster()))
}

func (r *Run) alterQuotas(ctx context.Context, changes []declare.Change, m mode) error {
	req := &kmsg.AlterClientQuotasRequest{Version: 1, ValidateOnly: m == validate}
	groups := byName(changes)
	for _, group := range groups {
		var entry kmsg.AlterClientQuotasRequestEntry
		for i, part := range group[0].Entity {
			e := kmsg.AlterClientQuotasRequestEntryEntity{Type: declare.EntityTypes[i]}
			if part.Name != "" {
				e.Name = &part.Name
			}
			if part != (declare.Part{}) {
				entry.Entity = append(entry.Entity, e)
			}
		}
		for _, c := range group {
			entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{
				Key: c.Key, Value: c.Rate, Remove: c.Action == declare.Remove,
			})
		}
		req.Entries = append(req.Entries, entry)
	}
	resp, err := req.RequestWith(ctx, r.anyNode())
	if err != nil || len(resp.Entries) != len(groups) {
		return cmp.Or(err, errIncomplete)
	}
	for i, row := range resp.Entries {
		if row.ErrorCode != 0 {
			return blame(groups[i], survey.CodeError(row.ErrorCode, row.ErrorMessage))
		}
	}
	return nil
}

func (r *Run) alterACLs(ctx context.Context, changes []declare.Change) error {
	var acls []security.ACL
	for _, c := range changes {
		acls = append(acls, c.ACL)
	}
	if changes[0].Action == declare.Remove {
		return r.Admin.DeleteACLs(ctx, acls)
	}
	return r.Admin.CreateACLs(ctx, acls)
}
