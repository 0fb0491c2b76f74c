package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// authorizerSettings leave resources without ACLs open, so that the first ACLs can be created.
// There is no super user, who would bypass the ACLs.
func authorizerSettings() []string {
	return []string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	}
}

// topicACLs returns n ACLs. The last grants the loads' topics, and every hundredth gives them to
// another user. The rest are literal and prefixed rules for similar names, some of them denials.
func topicACLs(n int) []kmsg.CreateACLsRequestCreation {
	acls := make([]kmsg.CreateACLsRequestCreation, n)
	for i := range acls {
		a := kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: fmt.Sprint(topicPrefix, i, "-"),
			ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
			Principal:           "User:ANONYMOUS", Host: "*",
			Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow,
		}
		switch {
		case i == n-1:
			a.ResourceName = topicPrefix
		case i%100 == 0:
			a.ResourceName = topicPrefix
			a.Principal = fmt.Sprint("User:", i)
		case i%10 == 0:
			a.PermissionType = kmsg.ACLPermissionTypeDeny
		case i%2 == 1:
			a.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
		}
		acls[i] = a
	}
	return acls
}

// createACLs gives the broker its ACLs. It fails if the broker has no authorizer.
func (c brokerSpec) createACLs(ctx context.Context) error {
	if c.acls == 0 {
		return nil
	}
	cl, err := dial(ctx, c.address())
	if err != nil {
		return err
	}
	defer cl.close()
	for acls := range slices.Chunk(topicACLs(c.acls), 1000) {
		resp, err := cl.roundTrip(&kmsg.CreateACLsRequest{Version: 2, Creations: acls})
		if err != nil {
			return err
		}
		for _, r := range resp.(*kmsg.CreateACLsResponse).Results {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				return fmt.Errorf("create ACLs: %w", err)
			}
		}
	}
	return nil
}

// checkACLs rejects the uses of -acls whose results would mislead.
func (o options) checkACLs(loads []load) error {
	standalone := slices.ContainsFunc(loads, func(l load) bool { return l.standalone != nil })
	if o.acls > 0 && (standalone || o.page != "" || slices.ContainsFunc(loads, usesTLS)) {
		return errors.New(
			"-acls excludes -page, TLS and loads that start their own brokers; use -load")
	}
	return nil
}
