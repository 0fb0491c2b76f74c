package inspect

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/security"
)

// lockoutFlags are the flags of kafka-acls that select all resources of each type.
var lockoutFlags = map[kmsg.ACLResourceType]string{
	kmsg.ACLResourceTypeTopic:           "--topic '*'",
	kmsg.ACLResourceTypeGroup:           "--group '*'",
	kmsg.ACLResourceTypeCluster:         "--cluster",
	kmsg.ACLResourceTypeTransactionalId: "--transactional-id '*'",
	kmsg.ACLResourceTypeDelegationToken: "--delegation-token '*'",
	kmsg.ACLResourceTypeUser:            "--user-principal '*'",
}

// missingLockout returns the ACLs that acls lacks to deny everything to all but the super users.
func missingLockout(acls *security.ACLSet) (missing []security.ACL) {
	for kind := kmsg.ACLResourceTypeTopic; kind <= kmsg.ACLResourceTypeUser; kind++ {
		a := security.ACL{
			Resource:  security.Resource{Type: kind, Name: security.Wildcard},
			Pattern:   kmsg.ACLResourcePatternTypeLiteral,
			Principal: security.AnyUser, Host: security.Wildcard,
			Operation: kmsg.ACLOperationAll, Permission: kmsg.ACLPermissionTypeDeny,
		}
		if kind == kmsg.ACLResourceTypeCluster {
			a.Resource.Name = security.ClusterName
		}
		if !acls.Contains(a) {
			missing = append(missing, a)
		}
	}
	return missing
}

// restrictAccess fails closed after the loss of entries, which may have added a denial, or removed
// a grant, a user or a token. It expires the tokens, and locks clients out until the rest has been
// reviewed.
func restrictAccess(access *cluster.Access, cfg *config.Broker, tell func(line string)) {
	for i, t := range access.Tokens {
		access.Tokens[i] = new(*t)
		access.Tokens[i].ExpiryMillis = t.IssueMillis
	}
	if n := len(access.Tokens); n > 0 {
		tell(fmt.Sprintf("all %d delegation tokens are expired: a revoked one may be back", n))
	}
	acls := new(security.ACLSet)
	for _, a := range access.ACLs {
		acls = acls.With(a)
	}
	if acls.Len() == 0 && !cfg.AuthorizerEnabled() {
		tell("no ACL was found; if there were any, create them again, including each DENY")
		return
	}
	tell(fmt.Sprintf("%d ACLs were recovered, but a DENY may be lost, and a removed ACL or "+
		"an old password may be back: only super.users have access now", acls.Len()))
	var flags []string
	for _, a := range missingLockout(acls) {
		access.ACLs = append(access.ACLs, a)
		flags = append(flags, lockoutFlags[a.Resource.Type])
	}
	if len(flags) > 0 {
		tell("review the ACLs and users, then admit the others with: kafka-acls --remove " +
			"--deny-principal 'User:*' --operation All " + strings.Join(flags, " "))
	}
}
