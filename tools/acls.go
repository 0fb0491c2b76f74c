package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/admin"
	"oncelog/internal/kclient"
	"oncelog/security"
)

const aclsHelp = `Usage: kafka-acls --bootstrap-server HOST:PORT ACTION [options]

Actions:
  --add                          add ACLs
  --remove                       remove ACLs; without a principal, all of them
  --list                         print ACLs

Resources; the name * stands for all:
  --topic NAME...                a topic
  --group NAME...                a group
  --transactional-id ID...       a transactional id
  --delegation-token ID...       a delegation token
  --user-principal NAME...       a user, as the owner of delegation tokens
  --cluster                      the cluster
  --resource-pattern-type TYPE   literal (default) or prefixed; to list and
                                 remove, also any or match

Rights:
  --allow-principal NAME...      who is allowed, such as User:alice
  --allow-host ADDRESS...        from which address or range (default: all)
  --deny-principal NAME...       who is denied
  --deny-host ADDRESS...         from which address or range (default: all)
  --operation NAME...            Read, Write, Create, Delete, Alter, Describe,
                                 DescribeConfigs, AlterConfigs, ClusterAction,
                                 IdempotentWrite, CreateTokens, DescribeTokens,
                                 TwoPhaseCommit or All (default)
  --producer                     the operations of a producer
  --idempotent                   with --producer: also IdempotentWrite
  --consumer                     the operations of a consumer

Options:
  --principal [NAME]...          with --list: only the ACLs of this principal
  --force                        with --remove: do not ask
` + commonHelp

// resourceKinds has, for each type of resource, its option and the operations of the two roles.
var resourceKinds = [...]struct{ option, producer, consumer string }{
	kmsg.ACLResourceTypeTopic:           {"topic", "WRITE CREATE DESCRIBE", "READ DESCRIBE"},
	kmsg.ACLResourceTypeGroup:           {"group", "", "READ"},
	kmsg.ACLResourceTypeCluster:         {"cluster", "", ""},
	kmsg.ACLResourceTypeTransactionalId: {"transactional-id", "WRITE DESCRIBE", ""},
	kmsg.ACLResourceTypeDelegationToken: {"delegation-token", "", ""},
	kmsg.ACLResourceTypeUser:            {"user-principal", "", ""},
}

func runACLs(ctx context.Context, c *command) error {
	err := executeACLs(ctx, c)
	if err == nil || kclient.IsUsage(err) || ctx.Err() != nil {
		return err
	}
	c.printf("Error while executing ACL command: %s\n", withException(err))
	return errReported
}

func executeACLs(ctx context.Context, c *command) error {
	patterns, err := c.resourcePatterns()
	wait := kclient.ChangeTimeout
	if c.has("list") {
		wait = kclient.QueryTimeout
	}
	if err := cmp.Or(c.checkACLOptions(), err, c.connect(wait)); err != nil {
		return err
	}
	if c.has("list") {
		return listACLs(ctx, c, patterns)
	}
	var acls []security.ACL
	for _, pattern := range patterns {
		ops, err := c.operationsOn(pattern.Resource.Type)
		if err != nil {
			return err
		}
		acls = append(acls, c.aclsFor(pattern, ops)...)
	}
	change := removeACLs
	if c.has("add") {
		change = addACLs
	}
	for _, group := range byPattern(kclient.SortedACLs(acls)) {
		if err := change(ctx, c, group); err != nil {
			return err
		}
	}
	return nil
}

func (o *options) checkACLOptions() error {
	switch {
	case len(o.among("add remove list")) != 1:
		return usagef("Command must include exactly one action: --list, --add, --remove. ")
	case o.has("principal") && !o.has("list"):
		return usagef("The --principal option is only available if --list is set")
	case o.has("producer") && !o.has("topic"):
		return usagef("With --producer you must specify a --topic")
	case o.has("idempotent") && !o.has("producer"):
		return usagef("The --idempotent option is only available if --producer is set")
	case o.has("consumer") && (len(o.among("topic group")) < 2 ||
		!o.has("producer") && len(o.among("cluster transactional-id")) > 0):
		return usagef("With --consumer you must specify a --topic and a --group and no --cluster " +
			"or --transactional-id option should be specified.")
	case o.has("add") && len(o.among("allow-principal deny-principal")) == 0:
		return usagef("You must specify one of: --allow-principal, --deny-principal when trying " +
			"to add ACLs.")
	}
	for _, pair := range [][2]string{
		{"list", "producer consumer allow-host allow-principal deny-host deny-principal"},
		{"producer consumer", "operation deny-principal deny-host"},
	} {
		if a, b := o.among(pair[0]), o.among(pair[1]); len(a) > 0 && len(b) > 0 {
			return conflict(a[0], b[0])
		}
	}
	return o.checkPrincipals("allow-principal deny-principal principal")
}

// trimmed returns the values of an option that are not blank.
func (o *options) trimmed(name string) []string {
	return slices.DeleteFunc(mapSlice(o.values(name), strings.TrimSpace),
		func(s string) bool { return s == "" })
}

func (o *options) checkPrincipals(names string) error {
	for name := range strings.FieldsSeq(names) {
		for _, p := range o.values(name) {
			if !strings.Contains(p, ":") && (p != "" || name != "principal") {
				return failf("expected a string in format principalType:principalName but got %s",
					p)
			}
		}
	}
	return nil
}

// resourcePatterns returns an ACL with the permission ANY for each resource on the command line.
func (o *options) resourcePatterns() (patterns []security.ACL, err error) {
	text := cmp.Or(o.value("resource-pattern-type"), "literal")
	pattern, err := kmsg.ParseACLResourcePatternType(text)
	switch {
	case err != nil:
		return nil,
			usagef("Cannot parse argument '%s' of option resource-pattern-type", text)
	case o.has("add") && pattern < kmsg.ACLResourcePatternTypeLiteral:
		return nil, usagef(
			"A '--resource-pattern-type' value of '%v' is not valid when adding acls.", pattern)
	}
	for i, kind := range resourceKinds {
		a := security.ACL{Pattern: pattern, Permission: kmsg.ACLPermissionTypeAny}
		names := o.values(kind.option)
		if kind.option == "cluster" && len(o.among("cluster idempotent")) > 0 {
			names = []string{security.ClusterName}
			a.Pattern = kmsg.ACLResourcePatternTypeLiteral
		}
		for _, name := range names {
			a.Resource.Type = kmsg.ACLResourceType(i)
			a.Resource.Name = strings.TrimSpace(name)
			patterns = append(patterns, a)
		}
	}
	if patterns == nil && !o.has("list") {
		err = usagef("You must provide at least one resource: --topic <topic> or --cluster or " +
			"--group <group> or --delegation-token <Delegation Token ID>")
	}
	return patterns, err
}

// operationsOn returns the operations that the command line names for a type of resource.
func (o *options) operationsOn(t kmsg.ACLResourceType) (ops []kmsg.ACLOperation, err error) {
	kind := resourceKinds[t]
	names := o.values("operation")
	for option, implied := range map[string]string{
		"producer": kind.producer, "consumer": kind.consumer,
	} {
		if o.has(option) {
			names = append(names, strings.Fields(implied)...)
		}
	}
	if o.has("idempotent") && t == kmsg.ACLResourceTypeCluster {
		names = append(names, "IDEMPOTENT_WRITE")
	}
	if len(o.among("producer consumer operation")) == 0 {
		names = []string{"ALL"}
	}
	valid := admin.OperationNames(t)
	bare := strings.NewReplacer("_", "", " ", "").Replace
	for _, name := range names {
		i := slices.Index(mapSlice(valid, bare), bare(strings.ToUpper(name)))
		if i < 0 {
			return nil, usagef("ResourceType %v only supports operations [%s]",
				t, strings.Join(valid, ", "))
		}
		ops = append(ops, Operations(t)[valid[i]])
	}
	return ops, nil
}

// aclsFor combines a pattern with the principals and hosts. Without any, it returns the pattern.
func (o *options) aclsFor(a security.ACL, ops []kmsg.ACLOperation) (acls []security.ACL) {
	if len(ops) > 0 && len(o.among("allow-principal deny-principal")) == 0 {
		return []security.ACL{a}
	}
	for _, word := range []string{"allow", "deny"} {
		a.Permission, _ = kmsg.ParseACLPermissionType(word)
		hosts := mapSlice(o.values(word+"-host"), strings.TrimSpace)
		if len(hosts) == 0 {
			hosts = []string{security.Wildcard}
		}
		for _, a.Principal = range o.trimmed(word + "-principal") {
			for _, a.Host = range hosts {
				for _, a.Operation = range ops {
					acls = append(acls, a)
				}
			}
		}
	}
	return acls
}

// byPattern splits sorted ACLs into those of each resource pattern.
func byPattern(acls []security.ACL) (groups [][]security.ACL) {
	for i, a := range acls {
		if i == 0 || a.Resource != acls[i-1].Resource || a.Pattern != acls[i-1].Pattern {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], a)
	}
	return groups
}

func filterOf(a security.ACL) security.Filter {
	return security.Filter{Type: a.Resource.Type, Name: &a.Resource.Name, Pattern: a.Pattern}
}

func formatPattern(a security.ACL) string {
	return fmt.Sprintf("ResourcePattern(resourceType=%v, name=%s, patternType=%v)",
		a.Resource.Type, a.Resource.Name, a.Pattern)
}

func formatEntry(a security.ACL) string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%v)",
		a.Principal, a.Host, security.OperationName(a.Operation), a.Permission)
}

func (c *command) printEntries(acls []security.ACL) {
	for _, a := range acls {
		c.printf("\t%s\n", formatEntry(a))
	}
}

func addACLs(ctx context.Context, c *command, acls []security.ACL) error {
	existing, err := c.DescribeACLs(ctx, filterOf(acls[0]))
	if err != nil {
		return err
	}
	var added []security.ACL
	for _, a := range acls {
		if slices.Contains(existing, a) {
			c.printf("Acl (pattern=%s, entry=%s) already exists.\n",
				formatPattern(a), formatEntry(a))
		} else {
			added = append(added, a)
		}
	}
	if added == nil {
		return nil
	}
	c.printf("Adding ACLs for resource `%s`: \n ", formatPattern(added[0]))
	c.printEntries(added)
	c.printf("\n")
	return c.CreateACLs(ctx, added)
}

func removeACLs(ctx context.Context, c *command, acls []security.ACL) error {
	if !c.has("force") {
		if acls[0].Permission == kmsg.ACLPermissionTypeAny {
			c.printf("Are you sure you want to delete all ACLs for")
		} else {
			c.printf("Are you sure you want to remove ACLs: \n ")
			c.printEntries(acls)
			c.printf(" from")
		}
		c.printf(" resource filter `%s`? (y/n)\n", formatPattern(acls[0]))
		if yes, err := c.confirmed(ctx); !yes {
			return err
		}
	}
	return c.DeleteACLs(ctx, acls)
}

// confirmed reads an answer from standard input.
func (c *command) confirmed(ctx context.Context) (bool, error) {
	_ = c.stdout.Flush()
	answers := make(chan string, 1) // one send
	go func() {
		var answer string
		_, _ = fmt.Fscanln(c.stdin, &answer)
		answers <- answer
	}()
	select {
	case answer := <-answers:
		if answer == "" {
			return false, failf("There is no answer; use --force in scripts.")
		}
		return strings.EqualFold(answer, "y"), nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func listACLs(ctx context.Context, c *command, patterns []security.ACL) (err error) {
	var acls []security.ACL
	if patterns == nil {
		acls, err = c.ACLs(ctx)
	}
	for i := 0; i < len(patterns) && err == nil; i++ {
		var found []security.ACL
		found, err = c.DescribeACLs(ctx, filterOf(patterns[i]))
		acls = append(acls, found...)
	}
	if err != nil {
		return err
	}
	principals := c.trimmed("principal")
	if len(principals) == 0 {
		c.printACLs(acls)
	}
	for _, principal := range principals {
		c.printf("ACLs for principal `%s`\n", principal)
		c.printACLs(slices.DeleteFunc(slices.Clone(acls),
			func(a security.ACL) bool { return a.Principal != principal }))
	}
	return nil
}

func (c *command) printACLs(acls []security.ACL) {
	for _, group := range byPattern(kclient.SortedACLs(acls)) {
		c.printf("Current ACLs for resource `%s`:\n", formatPattern(group[0]))
		c.printEntries(group)
		c.printf("\n")
	}
}
