package faults

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/spelling"
)

// Always is the Count of a rule that matches until it is removed.
const Always = -1

// A Rule specifies which requests get which fault. An empty selector matches every request.
type Rule struct {
	API             string // Kafka's name, such as "Produce", or its key
	ClientID        string
	Topic           string // a name or an id
	Group           string
	TransactionalID string

	Count int // of requests; 0 means 1

	Error *kerr.Error
	Delay time.Duration
	Cut   bool
	After bool // the request takes effect first
}

const anyAPI = -1

// check returns the key of the rule's API, or why the rule cannot work.
func (r *Rule) check() (key int16, err error) {
	switch {
	case r.Count < Always:
		return 0, errors.New("count must be positive, or -1 for all requests")
	case r.Delay < 0:
		return 0, errors.New("delay must not be negative")
	case r.Error == nil && r.Delay == 0 && !r.Cut:
		return 0, errors.New("a rule needs an error, a delay or a cut")
	case r.Error != nil && r.Cut:
		return 0, errors.New("a cut connection carries no error: choose one of the two")
	case r.Error != nil && r.Error.Code == 0:
		return 0, errors.New("error 0 means success: choose another")
	case r.API == "":
		return anyAPI, nil
	}
	key, err = parseAPI(r.API)
	if err != nil {
		return 0, err
	}
	r.API = kmsg.NameForKey(key)
	if !fromClients(key) {
		return 0, fmt.Errorf("%s is part of a login or of the traffic between nodes, "+
			"which get no faults", r.API)
	}
	for kind, name := range r.subject() {
		if name != "" && !canName(kmsg.RequestForKey(key), kind) {
			return 0, fmt.Errorf("%s requests name no %s, so this rule would never match",
				r.API, kindNames[kind])
		}
	}
	return key, nil
}

func (r *Rule) subject() subject { return subject{r.Topic, r.Group, r.TransactionalID} }

// fromClients reports whether clients send an API once they have logged in.
func fromClients(key int16) bool {
	return !slices.Contains([]int16{
		4, 5, 6, 7, 17, 36, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73,
		82, 83, 84, 85, 86, 87,
	}, key) && key <= lastAPI
}

// lastAPI is the highest key that the broker serves.
const lastAPI = 94

func parseAPI(text string) (int16, error) {
	if strings.EqualFold(text, "AlterPartitionReassignments") { // kmsg has another name for it
		return int16(kmsg.AlterPartitionAssignments), nil
	}
	var names []string
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.RequestForKey(key) == nil {
			continue
		}
		name := kmsg.NameForKey(key)
		if strings.EqualFold(strings.ReplaceAll(text, "_", ""), name) ||
			text == strconv.Itoa(int(key)) {
			return key, nil
		}
		names = append(names, name)
	}
	return 0, fmt.Errorf("unknown API %.80q%s", text, spelling.Hint(text, names))
}

// parseError accepts a name or any number, since clients must cope with unknown codes.
func parseError(text string) (*kerr.Error, error) {
	if n, err := strconv.ParseInt(text, 10, 16); err == nil {
		if known := kerr.TypedErrorForCode(int16(n)); known != nil && known.Code == int16(n) {
			return known, nil
		}
		return &kerr.Error{Message: text, Code: int16(n)}, nil
	}
	name := strings.ToUpper(text)
	names := []string{"NOT_LEADER_OR_FOLLOWER"} // kerr has another name for it
	if name == names[0] {
		return &kerr.Error{Message: name, Code: kerr.NotLeaderForPartition.Code}, nil
	}
	for code := int16(-1); code < 256; code++ {
		if e := kerr.TypedErrorForCode(code); e != nil && e.Code == code {
			names = append(names, e.Message)
			if e.Message == name {
				return e, nil
			}
		}
	}
	return nil, fmt.Errorf("unknown error %.80q%s", text, spelling.Hint(name, names))
}
