package declare

import (
	"fmt"
	"strings"

	"oncelog/internal/prose"
	"oncelog/internal/setting"
	"oncelog/security"
)

// An Action is what a change does.
type Action string

// The actions.
const (
	Add    Action = "add"
	Alter  Action = "change"
	Remove Action = "remove"
)

// A Kind is what a change applies to.
type Kind string

// The kinds.
const (
	KindTopic        Kind = "topic"
	KindPartitions   Kind = "partitions"
	KindTopicSetting Kind = "topic-setting"
	KindSetting      Kind = "setting"
	KindUser         Kind = "user"
	KindRight        Kind = "right"
	KindQuota        Kind = "quota"
)

// The risks of changes that a person should confirm.
const (
	riskRecords = "may delete records"
	riskTopic   = "deletes its records"
	riskKeys    = "keys will move, and it cannot shrink again"
)

// A Change is one line of a diff. Its JSON is the output of "oncelog apply --json".
type Change struct {
	Action Action `json:"action"`
	Kind   Kind   `json:"kind"`
	// Name is that of the topic, setting or user, the rule of a right, or the entity of a quota.
	Name string  `json:"name"`
	Key  string  `json:"key,omitempty"` // of a topic's setting, or of a quota
	From *string `json:"from,omitempty"`
	To   *string `json:"to,omitempty"`
	Risk string  `json:"risk,omitempty"`
	Line int     `json:"line,omitempty"` // 0 for a removal

	Partitions int               `json:"partitions,omitempty"`        // the new total
	Replicas   int               `json:"replicationFactor,omitempty"` // of a new topic
	Settings   map[string]string `json:"settings,omitempty"`          // of a new topic

	TopicID    [16]byte     `json:"-"` // of a topic to delete
	Mechanisms []int8       `json:"-"` // of a user, that get the password
	ACL        security.ACL `json:"-"`
	Entity     Entity       `json:"-"`
	Rate       float64      `json:"-"`
}

// NeedsConsent reports whether a person at a terminal is asked before the change.
func (c Change) NeedsConsent() bool { return c.Action == Remove || c.Risk != "" }

// GivesAccess reports whether the change adds a password or a grant, or removes a denial.
func (c Change) GivesAccess() bool {
	return c.Kind == KindUser && c.Action != Remove ||
		c.Kind == KindRight && (c.Action == Add) == (c.ACL.Permission == allow)
}

// Subject names what the change applies to.
func (c Change) Subject() string {
	switch c.Kind {
	case KindRight:
		return c.Name
	case KindPartitions:
		return "topic " + c.Name + ": partitions"
	case KindTopicSetting:
		return "topic " + c.Name + ": " + c.Key
	case KindQuota:
		return "quota of " + c.Name + ": " + c.Key
	}
	return string(c.Kind) + " " + c.Name
}

// String returns the change as a line that is safe for a terminal.
func (c Change) String() string {
	text := map[Action]string{Add: "+ ", Alter: "~ ", Remove: "- "}[c.Action] + c.Subject()
	value := func(v *string) string {
		if c.Kind == KindSetting {
			return setting.Text(c.Name, conceal(*v))
		}
		return setting.Text(c.Key, *v)
	}
	switch {
	case c.Kind == KindTopic && c.Action == Add:
		text += c.shape()
	case c.Kind == KindUser && c.Action == Alter:
		text += ": the password changes"
	case c.From != nil && c.To != nil:
		text += " changes from " + value(c.From) + " to " + value(c.To)
	case c.From != nil:
		text += "=" + value(c.From)
	case c.To != nil:
		text += "=" + value(c.To)
	}
	if c.Risk != "" {
		text += " [" + c.Risk + "]"
	}
	return prose.Visible(text)
}

// shape describes a new topic.
func (c Change) shape() string {
	var parts []string
	if c.Partitions > 0 {
		parts = append(parts, prose.Count(c.Partitions, "partition"))
	}
	if c.Replicas > 0 {
		parts = append(parts, prose.Count(c.Replicas, "replica"))
	}
	for _, key := range sortedKeys(c.Settings) {
		parts = append(parts, key+"="+setting.Text(key, c.Settings[key]))
	}
	if parts == nil {
		return ""
	}
	return ": " + strings.Join(parts, ", ")
}

// Failure returns the error for a change that a cluster has refused.
func (c Change) Failure(err error) error {
	return Problem{c.Line, fmt.Errorf("%.400s: %w", c.Subject(), err)}
}
