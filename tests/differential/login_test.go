package differential

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// superUser is the user of a secured broker's connections, unless the script names another.
const superUser = "admin"

// securedSettings configure the broker of "broker locked". Unsecured tokens let each script invent
// its own users.
var securedSettings = []string{
	"listeners=BROKER://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
	"listener.security.protocol.map=BROKER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
	"inter.broker.listener.name=BROKER",
	"controller.listener.names=CONTROLLER",
	"sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256,SCRAM-SHA-512",
	"sasl.mechanism.inter.broker.protocol=OAUTHBEARER",
	"sasl.mechanism.controller.protocol=OAUTHBEARER",
	"sasl.oauthbearer.allow.unsecured=true",
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	"super.users=User:" + superUser,
	"delegation.token.secret.key=token-secret",
	"group.initial.rebalance.delay.ms=0",
}

// login authenticates c with an unsecured OAUTHBEARER token.
func (c *conn) login(user string) error {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, user, time.Now().Add(time.Hour).Unix())
	token := encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + "."
	for _, req := range []kmsg.Request{
		&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"},
		&kmsg.SASLAuthenticateRequest{
			SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01"),
		},
	} {
		if err := c.send(req); err != nil {
			return err
		}
		resp, _, err := c.receive(responseTimeout)
		if err != nil {
			return fmt.Errorf("login as %s: %w", user, err)
		}
		last, ok := resp.(*kmsg.SASLAuthenticateResponse)
		if ok && (last.ErrorCode != 0 || len(last.SASLAuthBytes) > 0) {
			return fmt.Errorf("login as %s: error %d %s", user, last.ErrorCode, last.SASLAuthBytes)
		}
	}
	return nil
}

// A right is an operation on a resource, written OPERATION:TYPE:NAME.
type right struct {
	op   kmsg.ACLOperation
	kind kmsg.ACLResourceType
	name string // a prefix if it ends with *
}

func parseRights(text string) ([]right, error) {
	rights := []right{}
	for _, word := range strings.Fields(text) {
		opName, resource, _ := strings.Cut(word, ":")
		kindName, name, named := strings.Cut(resource, ":")
		if !named {
			name = "kafka-cluster"
		}
		op, opErr := kmsg.ParseACLOperation(opName)
		kind, kindErr := kmsg.ParseACLResourceType(kindName)
		if err := errors.Join(opErr, kindErr); err != nil {
			return nil, err
		}
		rights = append(rights, right{op, kind, name})
	}
	return rights, nil
}

// neighbors returns the rights that resemble r without implying it: the other operations on its
// resource, and its operation on another name and on other types of resources.
func (r right) neighbors() (rights []right) {
	implying := map[kmsg.ACLOperation][]kmsg.ACLOperation{
		kmsg.ACLOperationDescribe: {
			kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete,
			kmsg.ACLOperationAlter,
		},
		kmsg.ACLOperationDescribeConfigs: {kmsg.ACLOperationAlterConfigs},
	}
	for op := kmsg.ACLOperationRead; op <= kmsg.ACLOperationDescribeTokens; op++ {
		if op != r.op && !slices.Contains(implying[r.op], op) {
			rights = append(rights, right{op, r.kind, r.name})
		}
	}
	for _, kind := range []kmsg.ACLResourceType{
		kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId,
	} {
		if kind == r.kind {
			rights = append(rights, right{r.op, kind, "%neighbor"})
		} else {
			rights = append(rights, right{r.op, kind, r.name})
		}
	}
	return rights
}

// A role is a set of rights with its label in the recorded response.
type role struct {
	label  string
	rights []right
}

// rolesFor returns the roles that show that a request needs each of the rights, and no other.
func rolesFor(needed []right) []role {
	roles := []role{{"none", nil}}
	for i, r := range needed {
		roles = append(roles, role{
			fmt.Sprintf("no-%v:%s", r.op, strings.ToLower(r.kind.String())),
			slices.Concat(needed[:i], r.neighbors(), needed[i+1:]),
		})
	}
	return append(roles, role{"exact", needed})
}

// connWith returns the name of a connection whose user has exactly the given rights.
func (r *runner) connWith(rights []right) (string, error) {
	key := fmt.Sprint(rights)
	if name, ok := r.roles[key]; ok {
		return name, nil
	}
	name := fmt.Sprintf("role%d", len(r.roles))
	r.roles[key] = name
	r.users[name] = r.names.tag + name
	return name, r.changeACLs("allow", "%"+name, rights)
}

// changeACLs runs the command allow, deny or revoke.
func (r *runner) changeACLs(verb, user string, rights []right) error {
	request := "CreateACLs v3 Creations"
	permission := kmsg.ACLPermissionTypeAllow
	switch verb {
	case "deny":
		permission = kmsg.ACLPermissionTypeDeny
	case "revoke":
		request = "DeleteACLs v3 Filters"
		permission = kmsg.ACLPermissionTypeAny
	}
	var rows []string
	for _, right := range rights {
		pattern := kmsg.ACLResourcePatternTypeLiteral
		name, prefixed := strings.CutSuffix(right.name, "*")
		if prefixed {
			pattern = kmsg.ACLResourcePatternTypePrefixed
		}
		rows = append(rows, fmt.Sprintf("ResourceType=%d ResourceName=%s ResourcePatternType=%d "+
			"Principal=User:%s Host=* Operation=%d PermissionType=%d",
			right.kind, name, pattern, user, right.op, permission))
	}
	text, err := r.internal(request + "=[" + strings.Join(rows, "; ") + "]")
	if err == nil && strings.Contains(text, "ErrorCode") {
		err = errors.New(text)
	}
	if err == nil && *kafkaFlag != "" {
		err = r.catchUp()
	}
	return err
}
