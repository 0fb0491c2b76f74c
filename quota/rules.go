package quota

import (
	"context"
	"iter"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"oncelog/cluster"
)

// A kind is a resource that quotas limit.
type kind int

const (
	produceBytes kind = iota
	fetchBytes
	requestTime
	mutations
	ipConnections
	brokerConnections // set in the broker's configuration
	numKinds
)

var kindNames = [numKinds]string{
	"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
	"connection_creation_rate", "max.connection.creation.rate",
}

// A match is how an entity selects users or client ids, from the most to the least specific.
type match int8

const (
	byName    match = iota
	byDefault       // any name, each with its own counter
	ignored         // any name, all with one counter
)

// A level is the shape of an entity.
type level struct{ user, clientID match }

// precedence orders the eight levels: the user decides first, and then the client id.
func precedence(a, b level) int { return int(3*(a.user-b.user) + a.clientID - b.clientID) }

// A client is the sender of a request. For connection rates, user is an address or a listener.
type client struct{ user, clientID string }

// An entity is what a quota is set for. Only the parts that match byName have a name.
type entity struct {
	level level
	names client
}

// entityOf returns the entity at level l that matches c.
func (l level) entityOf(c client) entity {
	if l.user != byName {
		c.user = ""
	}
	if l.clientID != byName {
		c.clientID = ""
	}
	return entity{l, c}
}

// ownerOf returns the entity whose counter c uses under a quota of level l. It is the same for a
// default and for a name, so usage carries over when one replaces the other.
func (l level) ownerOf(c client) entity {
	if l.user == byDefault {
		l.user = byName
	}
	if l.clientID == byDefault {
		l.clientID = byName
	}
	return l.entityOf(c)
}

// An account is the quota of one kind that applies to a client. The zero value is unlimited.
type account struct {
	limited bool
	limit   float64 // per second
	rule    entity  // the entity that the quota is set for
	owner   entity  // the entity whose counter is charged
	user    string
}

// A ruleSet holds the quotas of one kind.
type ruleSet struct {
	levels []level // the levels in use, by precedence
	limits map[entity]float64
}

func (s *ruleSet) add(e entity, limit float64) {
	if s.limits == nil {
		s.limits = map[entity]float64{}
	}
	s.limits[e] = limit
	if i, found := slices.BinarySearchFunc(s.levels, e.level, precedence); !found {
		s.levels = slices.Insert(s.levels, i, e.level)
	}
}

// find returns the most specific quota that matches c.
func (s *ruleSet) find(c client) account {
	for _, l := range s.levels {
		rule := l.entityOf(c)
		if limit, ok := s.limits[rule]; ok {
			return account{true, limit, rule, l.ownerOf(c), c.user}
		}
	}
	return account{}
}

// rules is an immutable index of the quotas of an image.
type rules struct {
	version cluster.QuotaVersion
	byKind  [numKinds]ruleSet
	// addresses returns the quotas of ipConnections by canonical address. Its first call may block
	// for resolveTimeout.
	addresses func() *ruleSet
}

func newRules(version cluster.QuotaVersion, quotas iter.Seq[*cluster.ClientQuota]) *rules {
	r := &rules{version: version}
	for q := range quotas {
		e := entity{level: level{ignored, ignored}}
		for _, part := range q.Entity {
			how := byDefault
			name := ""
			if part.Name != nil {
				how = byName
				name = *part.Name
			}
			if part.Type == cluster.QuotaClientID {
				e.level.clientID = how
				e.names.clientID = name
			} else {
				e.level.user = how
				e.names.user = name
			}
		}
		for k, name := range kindNames {
			if limit, ok := q.Limits[name]; ok {
				r.byKind[k].add(e, limit)
			}
		}
	}
	r.addresses = sync.OnceValue(r.byKind[ipConnections].resolve)
	return r
}

const resolveTimeout = 2 * time.Second

// resolve replaces host names with their addresses, and skips those that do not resolve. An address
// with several quotas gets the lowest.
func (s *ruleSet) resolve() *ruleSet {
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	resolved := new(ruleSet)
	for e, limit := range s.limits {
		if e.level.user == byDefault {
			resolved.add(e, limit)
			continue
		}
		ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", e.names.user) // literals never fail
		for _, ip := range ips {
			e.names = clientAt(ip)
			if other, ok := resolved.limits[e]; !ok || limit < other {
				resolved.add(e, limit)
			}
		}
	}
	return resolved
}

func clientAt(ip netip.Addr) client { return client{user: ip.Unmap().WithZone("").String()} }
