package login

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"oncelog/cluster"
	"oncelog/network"
	"oncelog/protocol/report"
)

// maxAddresses bounds the clients of one user that are listed. The others count as one, so no user
// can hide another.
const (
	maxAddresses   = 100
	otherAddresses = "others"
)

// A password is the credential of a SASL login.
type password struct {
	user      string
	storedKey string // see sasl.Identity
	time      time.Time
	valid     check
}

func (p *password) Valid() bool { return p.valid() }

// isOld reports whether a password has been replaced, and was kept valid for its clients.
func (c *users) isOld(p *password) bool {
	if p.user == cluster.NodeUser && c.node != nil {
		record := c.node.Record()
		return record != nil && record.Shared
	}
	overlap := c.image().Overlap(p.user)
	if overlap == nil {
		return false
	}
	for _, previous := range overlap.Credentials {
		if string(previous.StoredKey) == p.storedKey {
			return true
		}
	}
	return false
}

// oldLogins has the last login of each client that has used an old password.
type oldLogins struct {
	mu   sync.Mutex
	last map[string]map[string]*password // by user and address
}

// entryOf returns the map of a user, and the key in it for an address.
func entryOf[V any](all map[string]map[string]V, user, address string) (map[string]V, string) {
	if all[user] == nil {
		all[user] = map[string]V{}
	}
	if _, listed := all[user][address]; !listed && len(all[user]) >= maxAddresses {
		address = otherAddresses
	}
	return all[user], address
}

// LoggedIn implements network.LoginOptions.LoggedIn.
func (ls *Listeners) LoggedIn(credential network.Credential, address string) {
	p, ok := credential.(*password)
	if !ok || !ls.users.isOld(p) {
		return
	}
	old := &ls.old
	old.mu.Lock()
	defer old.mu.Unlock()
	if old.last == nil {
		old.last = map[string]map[string]*password{}
	}
	maps.DeleteFunc(old.last[p.user], // Those logins are of an earlier overlap.
		func(_ string, earlier *password) bool {
			return earlier.storedKey != p.storedKey && !ls.users.isOld(earlier)
		})
	clients, key := entryOf(old.last, p.user, address)
	clients[key] = p
}

// OldLogins returns the clients that have logged in with an old password since this node started.
// That includes the open connections from before the password was replaced.
func (ls *Listeners) OldLogins(open iter.Seq2[network.Credential, string]) []report.OldLogin {
	found := map[string]map[string]report.OldLogin{}
	add := func(p *password, address string, connections int) {
		clients, key := entryOf(found, p.user, address)
		l := clients[key]
		l.User = p.user
		l.Address = key
		l.Connections += connections
		if p.time.After(l.Last) {
			l.Last = p.time
		}
		clients[key] = l
	}
	for credential, address := range open {
		if p, ok := credential.(*password); ok && ls.users.isOld(p) {
			add(p, address, 1)
		}
	}
	ls.old.mu.Lock()
	defer ls.old.mu.Unlock()
	for user, clients := range ls.old.last {
		maps.DeleteFunc(clients, func(_ string, p *password) bool { return !ls.users.isOld(p) })
		if len(clients) == 0 {
			delete(ls.old.last, user)
		}
		for address, p := range clients {
			add(p, address, 0)
		}
	}
	all := []report.OldLogin{}
	for _, clients := range found {
		all = slices.AppendSeq(all, maps.Values(clients))
	}
	slices.SortFunc(all, func(a, b report.OldLogin) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Address, b.Address))
	})
	return all
}
