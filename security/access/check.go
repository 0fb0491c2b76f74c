package access

import (
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/security"
)

const (
	opRead            = kmsg.ACLOperationRead
	opWrite           = kmsg.ACLOperationWrite
	opCreate          = kmsg.ACLOperationCreate
	opDelete          = kmsg.ACLOperationDelete
	opAlter           = kmsg.ACLOperationAlter
	opDescribe        = kmsg.ACLOperationDescribe
	opClusterAction   = kmsg.ACLOperationClusterAction
	opDescribeConfigs = kmsg.ACLOperationDescribeConfigs
	opAlterConfigs    = kmsg.ACLOperationAlterConfigs
	opIdempotentWrite = kmsg.ACLOperationIdempotentWrite
)

// Cluster is the only resource of its type.
var Cluster = security.Resource{Type: kmsg.ACLResourceTypeCluster, Name: security.ClusterName}

func topic(name string) security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeTopic, Name: name}
}

func group(name string) security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeGroup, Name: name}
}

func transactionalID(name string) security.Resource {
	return security.Resource{Type: kmsg.ACLResourceTypeTransactionalId, Name: name}
}

// A refusal is the error for a request or an entry that does not reach the handler. It is
// immutable.
type refusal struct {
	code    int16
	message *string
}

func refuse(err *kerr.Error, message string) *refusal { return &refusal{err.Code, &message} }

// The messages are Kafka's.
var (
	topicDenied   = refuse(kerr.TopicAuthorizationFailed, "Topic authorization failed.")
	groupDenied   = refuse(kerr.GroupAuthorizationFailed, "Group authorization failed.")
	clusterDenied = refuse(kerr.ClusterAuthorizationFailed, "Cluster authorization failed.")
	txnDenied     = refuse(kerr.TransactionalIDAuthorizationFailed,
		"Transactional Id authorization failed.")
	unknownTopic = refuse(kerr.UnknownTopicOrPartition,
		"This server does not host this topic-partition.")
	unknownTopicID = refuse(kerr.UnknownTopicID, "This server does not host this topic ID.")
)

// A check is the authorization of one request. It is passed by value, so that it stays on the
// stack.
type check struct {
	g    *Guard
	r    *network.Request
	im   *cluster.Image
	next Handler
}

func (c check) subject() security.Subject {
	return security.Subject{Principal: c.r.Session.Principal, Addr: c.r.Session.IP}
}

// allows reports whether the client has a right, without counting or logging a denial.
func (c check) allows(op kmsg.ACLOperation, res security.Resource) bool {
	return c.g.decide(c.im.ACLs(), c.subject(), op, res).Allowed
}

// decide is the authorizer's decision, except for the topic with a mirror's own state. That topic
// has offsets of all groups, so it also needs a broker's right.
func (g *Guard) decide(
	acls *security.ACLSet, who security.Subject, op kmsg.ACLOperation, res security.Resource,
) security.Decision {
	d := g.authorizer.Authorize(acls, who, op, res)
	if d.Allowed && res == topic(cluster.MirrorSamples) {
		return g.authorizer.Authorize(acls, who, opClusterAction, Cluster)
	}
	return d
}

// require returns nil if the client has a right. Otherwise it counts and logs the denial.
func (c check) require(op kmsg.ACLOperation, res security.Resource) *refusal {
	d := c.g.decide(c.im.ACLs(), c.subject(), op, res)
	if d.Allowed {
		if c.g.decisions.enabled(slog.LevelDebug) {
			c.g.decisions.write(slog.LevelDebug, clientOf(c.r), "access allowed",
				explain(d, op, res))
		}
		return nil
	}
	c.r.NoteDenied(op, res.Type, res.Name)
	c.g.denials.WithLabelValues(kmsg.NameForKey(c.r.Header.Key)).Inc()
	c.g.decisions.limited(slog.LevelInfo, clientOf(c.r), [2]any{op, res}, "access denied",
		explain(d, op, res)...)
	switch res.Type {
	case kmsg.ACLResourceTypeTopic:
		return topicDenied
	case kmsg.ACLResourceTypeGroup:
		return groupDenied
	case kmsg.ACLResourceTypeTransactionalId:
		return txnDenied
	}
	return clusterDenied
}

// holds is like require for a right that has an alternative, so its absence is not a denial.
func (c check) holds(op kmsg.ACLOperation, res security.Resource) bool {
	return c.allows(op, res) && c.require(op, res) == nil
}

// requireTopic is like require for a topic that the request identifies by name or by ID.
func (c check) requireTopic(op kmsg.ACLOperation, byID bool, name string, id [16]byte) *refusal {
	if byID {
		t := c.im.TopicByID(id)
		if t == nil {
			return unknownTopicID
		}
		name = t.Name
	}
	return c.require(op, topic(name))
}

// explain returns the log attributes of a decision.
func explain(d security.Decision, op kmsg.ACLOperation, res security.Resource) []any {
	var rule any = d.ACL
	switch d.Reason {
	case security.SuperUser:
		rule = "super.users"
	case security.NoACL:
		rule = "the resource has no ACL"
	case security.NoMatchingACL:
		rule = "no ACL of the resource matches"
	}
	return []any{
		"operation", security.OperationName(op), "type", res.Type, "name", res.Name, "rule", rule,
	}
}

// restrict clears the bits of a set of authorized operations that the client lacks. A negative set
// was not requested.
func (c check) restrict(set *int32, res security.Resource) {
	if *set > 0 && !c.allows(opDescribe, res) {
		*set = 0
	}
	for op := opRead; *set>>op > 0; op++ {
		if *set&(1<<op) != 0 && !c.allows(op, res) {
			*set &^= 1 << op
		}
	}
}

// pass calls the handler.
func (c check) pass() network.Pending { return c.next(c.r) }

// reject responds without calling the handler.
func (c check) reject(resp kmsg.Response) network.Pending {
	resp.SetVersion(c.r.Body.GetVersion())
	return network.Respond(resp)
}

// amend calls the handler and applies edit to its response, if there is one.
func amend[Resp kmsg.Response](c check, edit func(Resp)) network.Pending {
	return c.pass().Then(func(resp kmsg.Response) kmsg.Response {
		if resp != nil {
			edit(resp.(Resp))
		}
		return resp
	})
}
