package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/java"
	"oncelog/internal/kclient"
)

func fetchQuotas(
	ctx context.Context, c *kclient.Client, entities []entity,
) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	req := kmsg.DescribeClientQuotasRequest{Strict: true}
	for _, e := range entities {
		component := kmsg.DescribeClientQuotasRequestComponent{EntityType: e.quota}
		switch {
		case e.all:
			component.MatchType = kmsg.QuotasMatchTypeAny
		case e.name == "":
			component.MatchType = kmsg.QuotasMatchTypeDefault
		default:
			component.Match = &e.name
		}
		req.Components = append(req.Components, component)
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	return resp.Entries, kclient.CodeError(resp.ErrorCode, resp.ErrorMessage)
}

func describeQuotas(ctx context.Context, c *command, entities []entity) error {
	entries, err := fetchQuotas(ctx, c.Client, entities)
	if err != nil {
		return err
	}
	lines := mapSlice(entries, formatQuota)
	slices.Sort(lines)
	for _, line := range lines {
		c.printf("%s\n", line)
	}
	if e := entities[0]; len(entities) == 1 && e.quota == "user" && (e.all || e.name != "") {
		return describeCredentials(ctx, c, e)
	}
	return nil
}

func formatQuota(entry kmsg.DescribeClientQuotasResponseEntry) string {
	var names, pairs []string
	for _, e := range entry.Entity {
		kind := e.Type
		at := len(names)
		if kind == "user" {
			kind = "user-principal"
			at = 0
		}
		name := "the default " + kind
		if e.Name != nil {
			name = kind + " '" + *e.Name + "'"
		}
		names = slices.Insert(names, at, name)
	}
	for _, v := range entry.Values {
		pairs = append(pairs, v.Key+"="+java.FormatFloat(v.Value, 64))
	}
	return fmt.Sprintf("Quota configs for %s are %s",
		strings.Join(names, ", "), joinAsHashMap(pairs, len(pairs), ", "))
}

func alterQuotas(
	ctx context.Context, c *command, entities []entity, changes map[string]*string,
) error {
	existing, err := fetchQuotas(ctx, c.Client, entities)
	if err != nil {
		return err
	}
	var entry kmsg.AlterClientQuotasRequestEntry
	for _, e := range entities {
		part := kmsg.AlterClientQuotasRequestEntryEntity{Type: e.quota}
		if e.name != "" {
			part.Name = &e.name
		}
		entry.Entity = append(entry.Entity, part)
	}
	for _, key := range sortedKeys(changes) {
		op := kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: changes[key] == nil}
		if op.Remove {
			isKey := func(v kmsg.DescribeClientQuotasResponseEntryValue) bool {
				return v.Key == key
			}
			if len(existing) == 0 || !slices.ContainsFunc(existing[0].Values, isKey) {
				return failf("Invalid config(s): %s", key)
			}
		} else {
			op.Value, err = strconv.ParseFloat(*changes[key], 64)
			if err != nil {
				return usagef(
					"Cannot parse quota configuration value for %s: expected a number", key)
			}
		}
		entry.Ops = append(entry.Ops, op)
	}
	req := kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil || len(resp.Entries) == 0 {
		return cmp.Or(err, kclient.ErrIncomplete)
	}
	return kclient.CodeError(resp.Entries[0].ErrorCode, resp.Entries[0].ErrorMessage)
}
