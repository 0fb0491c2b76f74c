package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"oncelog/network"
	"oncelog/security"
)

const (
	// ProbeID is the client id of the broker's own health check, which a Census ignores.
	ProbeID = "oncelog-health"

	maxVisitors      = 1000
	maxClientID      = 100
	visitsWriteDelay = time.Second // bounds the rate of writes
	visitResolution  = 10 * time.Second
	// quietTime exceeds the five minutes after which even an idle client asks for metadata.
	quietTime = 6 * time.Minute
)

// nodeID matches the client ids of nodes.
var nodeID = regexp.MustCompile(`^broker-\d+(-fetcher-\d)?$`)

type clientKey struct {
	Address  netip.Addr `json:"address"`
	ClientID string     `json:"clientId"`
}

type visit struct {
	clientKey
	Last time.Time `json:"last"` // may lag by up to visitResolution
}

// A Census records who uses the listeners that are kept open.
type Census struct {
	node    *Node
	log     *slog.Logger
	writing sync.Mutex // acquired before mu

	mu    sync.Mutex // guards the fields below
	seen  map[clientKey]time.Time
	timer *time.Timer // not nil while there are unwritten visits
}

// Census continues the record of earlier runs.
func (n *Node) Census(log *slog.Logger) *Census {
	c := &Census{node: n, log: log, seen: map[clientKey]time.Time{}}
	visits, _ := n.visits() // a damaged record starts again
	for _, v := range visits {
		c.seen[v.clientKey] = v.Last
	}
	return c
}

// visits returns the recorded visits, the latest first.
func (n *Node) visits() (all []visit, err error) {
	err = n.readJSON(clientsFile, &all)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return all, err
}

// Observe records a request. It does not block on the disk.
func (c *Census) Observe(r *network.Request) {
	id := r.Header.ClientID
	open := r.Session.Listener.Protocol == plaintext ||
		r.Session.Listener.KeepOpen && r.Session.Principal == security.Anonymous
	if !open || r.Session.InProcess() || id == ProbeID ||
		c.node.clustered && nodeID.MatchString(id) {
		return
	}
	c.record(clientKey{r.Session.IP, id[:min(len(id), maxClientID)]}, r.Received)
}

func (c *Census) record(v clientKey, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.Sub(c.seen[v]) < visitResolution || len(c.seen) >= 2*maxVisitors {
		return
	}
	v.ClientID = strings.Clone(v.ClientID)
	c.seen[v] = now
	if c.timer == nil {
		c.timer = time.AfterFunc(visitsWriteDelay, c.Flush)
	}
}

// Flush writes the record. The caller must call it after the last Observe.
func (c *Census) Flush() {
	c.writing.Lock()
	defer c.writing.Unlock()
	if visits := c.take(); visits != nil {
		if err := c.node.writeJSON(clientsFile, visits); err != nil {
			c.log.Warn("cannot record the clients of the open listeners", "error", err)
		}
	}
}

// take returns the latest visits if they have changed, and forgets the others.
func (c *Census) take() (visits []visit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil {
		return nil
	}
	c.timer.Stop()
	c.timer = nil
	for _, v := range slices.SortedFunc(maps.Keys(c.seen), func(a, b clientKey) int {
		return cmp.Or(c.seen[b].Compare(c.seen[a]), cmp.Compare(a.ClientID, b.ClientID))
	}) {
		if len(visits) < maxVisitors {
			visits = append(visits, visit{v, c.seen[v]})
		} else {
			delete(c.seen, v)
		}
	}
	return visits
}

// CheckUnused fails if closing the open listeners may cut off a client.
func (n *Node) CheckUnused() error {
	const advice = `see "oncelog secure status", or pass --force`
	visits, _, err := n.surveyClients()
	switch {
	case !n.Policy.KeepOpen:
		return nil
	case n.Used() && !n.exists(runningFile):
		return errors.New("no client can have moved, since the policy is not applied: " + advice)
	case len(visits) > 0 && time.Since(visits[0].Last) < quietTime:
		v := visits[0]
		return fmt.Errorf("client %q at %v used an open listener %v ago, and closing needs %v "+
			"without a request: %s", v.ClientID, v.Address, v.age(), quietTime, advice)
	}
	return err
}

func (v visit) age() time.Duration { return time.Since(v.Last).Round(time.Second) }
