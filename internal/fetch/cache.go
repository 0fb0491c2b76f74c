package fetch

import (
	"cmp"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/partition"
	"oncelog/protocol"
)

// The cache is split into shards with equal shares of the slots and the IDs. A full shard evicts a
// session that has been unused for sessionIdle, or one of the same principal that is older than
// sessionIdle and not larger than the new one. Between principals, see reclaim.
//
// Slots do not bound the size of sessions, so each shard also limits its partitions. A new session
// must fit within that limit, and a session that outgrows it is dropped. A client without a
// session falls back to full fetches.
const (
	sessionShards      = 8
	sessionIdle        = 120 * time.Second
	maxShardPartitions = 1 << 17 // per shard, about 30 MiB
)

// Session epochs with a special meaning.
const (
	sessionInitial = 0
	sessionFinal   = -1
)

// Sessions is the cache of fetch sessions. It is safe for concurrent use.
type Sessions struct {
	shards [sessionShards]sessionShard
	next   atomic.Uint32 // selects the shard of the next session
}

// A sessionShard holds a share of the sessions. Only create holds its lock together with a
// session's, and it locks the shard first.
type sessionShard struct {
	mu       sync.Mutex
	slots    int
	first    int32              // the first of the shard's sessionIDRange IDs
	sessions map[int32]*session // guarded by mu
}

const sessionIDRange = math.MaxInt32 / sessionShards

// NewSessions returns a cache for the given number of sessions.
func NewSessions(slots int) *Sessions {
	cache := new(Sessions)
	for i := range cache.shards {
		cache.shards[i] = sessionShard{
			slots:    slots / sessionShards,
			first:    int32(i) * sessionIDRange,
			sessions: make(map[int32]*session),
		}
	}
	return cache
}

// Begin fills resp.Entries with the partitions to read. It creates, updates or removes the session
// that req refers to.
func (cache *Sessions) Begin(resp *Response, req *kmsg.FetchRequest, now time.Time) error {
	resp.full = true
	id := req.SessionID
	epoch := req.SessionEpoch
	if req.Version < 7 {
		id = 0
		epoch = sessionFinal
	}
	if epoch == sessionInitial || epoch == sessionFinal {
		if id != 0 && cache.get(id).belongsTo(resp.Principal) {
			cache.remove(id)
		}
		resp.Entries = appendTargets(resp.Entries[:0], req)
		if epoch == sessionInitial && cacheable(req) {
			resp.session = cache.create(resp, req, now)
			if resp.session != nil {
				resp.SessionID = resp.session.id
			}
		}
		return nil
	}
	s := cache.get(id)
	if !s.belongsTo(resp.Principal) || s.privileged && s.replica != ReplicaID(req) {
		return kerr.FetchSessionIDNotFound
	}
	size, err := s.advance(resp, req)
	if err != nil {
		return err
	}
	if size == 0 {
		cache.remove(id)
		return nil
	}
	if !cacheable(req) || !cache.touch(s, size, now) {
		cache.remove(id)
		resp.Entries = nil
		return kerr.FetchSessionIDNotFound
	}
	resp.session = s
	resp.SessionID = s.id
	resp.full = false
	return nil
}

// Reject fails the whole request, and removes the session if the request created it.
func (cache *Sessions) Reject(resp *Response, req *kmsg.FetchRequest, code *kerr.Error) {
	resp.ErrorCode = code.Code
	resp.SessionID = req.SessionID
	resp.full = true
	if req.SessionEpoch == sessionInitial && resp.session != nil {
		cache.remove(resp.session.id)
	}
	resp.session = nil
	resp.Entries = resp.Entries[:0]
	if req.Version >= 13 {
		return // as in Kafka, which lists topics only by name here
	}
	resp.Entries = appendTargets(resp.Entries, req)
	for i := range resp.Entries {
		resp.Entries[i].Unresolved = true
		resp.Entries[i].Fail(code.Code)
	}
}

// Withhold empties the response to a throttled fetch. An existing session continues as if nothing
// had been read. A new one is removed, because its first response must list every partition.
func (cache *Sessions) Withhold(resp *Response) {
	if resp.full && resp.session != nil {
		cache.remove(resp.session.id)
		resp.SessionID = 0
	}
	resp.ReleaseRecords()
	clear(resp.Entries)
	resp.session = nil
	resp.Entries = resp.Entries[:0]
}

// cacheable reports whether a session may keep the topic names of req. The cache is bounded by a
// count of partitions, which bounds its memory only while names are short.
func cacheable(req *kmsg.FetchRequest) bool {
	return !slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool {
		return len(t.Topic) > protocol.MaxTopicNameLen
	})
}

func (cache *Sessions) shard(id int32) *sessionShard {
	return &cache.shards[min(max(id, 0)/sessionIDRange, sessionShards-1)]
}

func (cache *Sessions) get(id int32) *session {
	shard := cache.shard(id)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	return shard.sessions[id]
}

func (cache *Sessions) remove(id int32) {
	shard := cache.shard(id)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	delete(shard.sessions, id)
}

// touch records a use of s, and reports whether its shard has room for its new size.
func (cache *Sessions) touch(s *session, size int, now time.Time) bool {
	shard := cache.shard(s.id)
	shard.mu.Lock()
	defer shard.mu.Unlock()
	grown := size > s.size
	s.use(size, now)
	return !grown || shard.makeRoom(s, 0, now)
}

func (s *session) belongsTo(principal string) bool { return s != nil && s.principal == principal }

// use records a use of the session. The caller must hold the shard's mu.
func (s *session) use(size int, now time.Time) {
	s.lastUsed = now
	s.size = size
	s.evictable = now.Sub(s.created) > sessionIdle
}

// Count returns the number of sessions and their total number of partitions.
func (cache *Sessions) Count() (sessions, partitions int) {
	for i := range cache.shards {
		shard := &cache.shards[i]
		shard.mu.Lock()
		sessions += len(shard.sessions)
		for _, s := range shard.sessions {
			partitions += s.size
		}
		shard.mu.Unlock()
	}
	return sessions, partitions
}

// create returns a new session, or nil if the cache is full.
func (cache *Sessions) create(resp *Response, req *kmsg.FetchRequest, now time.Time) *session {
	entries := resp.Entries
	s := &session{principal: resp.Principal, topicIDs: req.Version >= 13, created: now, epoch: 1}
	s.replica = ReplicaID(req)
	if s.replica >= 0 {
		s.privileged = true
		s.wake = partition.NewWaiter()
	}
	shard := &cache.shards[cache.next.Add(1)%sessionShards]
	shard.mu.Lock()
	if !shard.makeRoom(s, len(entries), now) ||
		len(shard.sessions) >= shard.slots && !shard.evict(s, len(entries), now) &&
			!shard.reclaim(s.principal, 1, 1, func(*session) int { return 1 }) {
		shard.mu.Unlock()
		return nil
	}
	for s.id == 0 || shard.sessions[s.id] != nil {
		s.id = shard.first + rand.Int32N(sessionIDRange)
	}
	s.use(len(entries), now)
	shard.sessions[s.id] = s
	// Lock the session before unlocking the shard, so that no request sees it empty.
	s.mu.Lock()
	defer s.mu.Unlock()
	shard.mu.Unlock()
	s.head.next = &s.head
	s.head.prev = &s.head
	s.partitions = make(map[sessionKey]*sessionPartition, len(entries))
	for i := range entries {
		entries[i].cached = s.put(entries[i].Target)
		entries[i].cached.readAt = s.epoch
	}
	s.begin(resp)
	return s
}

// makeRoom evicts sessions as needed and reports whether more partitions of owner fit. A follower
// may evict any consumer.
func (shard *sessionShard) makeRoom(owner *session, more int, now time.Time) bool {
	partitions := more
	for _, s := range shard.sessions {
		partitions += s.size
	}
	for id, s := range shard.sessions {
		if partitions <= maxShardPartitions {
			break
		}
		if now.Sub(s.lastUsed) > sessionIdle || owner.privileged && !s.privileged {
			delete(shard.sessions, id)
			partitions -= s.size
		}
	}
	size := func(s *session) int { return s.size }
	excess := partitions - maxShardPartitions
	return excess <= 0 || shard.reclaim(owner.principal, more, excess, size)
}

// reclaim frees excess slots or partitions, as measured by cost, for a principal that needs more.
// It evicts only consumers whose principal would still hold more than this one, so no principal can
// starve the others. If that frees too little, it evicts nothing.
func (shard *sessionShard) reclaim(
	principal string, more, excess int, cost func(*session) int,
) bool {
	held := map[string]int{principal: more}
	for _, s := range shard.sessions {
		held[s.principal] += cost(s)
	}
	if len(held) == 1 {
		return false // always the case without authentication
	}
	spared := func(s *session) bool { return s.privileged || held[s.principal] <= held[principal] }
	candidates := slices.DeleteFunc(slices.Collect(maps.Values(shard.sessions)), spared)
	slices.SortFunc(candidates, func(a, b *session) int {
		return cmp.Or(held[b.principal]-held[a.principal], cost(b)-cost(a), a.size-b.size)
	})
	var victims []int32
	for _, s := range candidates {
		if excess > 0 && !spared(s) {
			victims = append(victims, s.id)
			held[s.principal] -= cost(s)
			excess -= cost(s)
		}
	}
	if excess > 0 {
		return false
	}
	for _, id := range victims {
		delete(shard.sessions, id)
	}
	return true
}

// evict tries to free a slot for a session of the given size.
func (shard *sessionShard) evict(incoming *session, size int, now time.Time) bool {
	privileged := incoming.privileged
	var oldest, smallest *session
	for _, s := range shard.sessions {
		if oldest == nil || s.lastUsed.Before(oldest.lastUsed) {
			oldest = s
		}
		competes := privileged || s.principal == incoming.principal
		if !(s.evictable && competes) && !(privileged && !s.privileged) {
			continue
		}
		if smallest == nil || s.less(smallest) {
			smallest = s
		}
	}
	switch {
	case oldest == nil:
		return false
	case now.Sub(oldest.lastUsed) > sessionIdle:
		delete(shard.sessions, oldest.id)
	case smallest == nil || smallest.privileged && !privileged ||
		smallest.privileged == privileged && smallest.size > size:
		return false
	default:
		delete(shard.sessions, smallest.id)
	}
	return true
}

// less reports whether s should be evicted before o.
func (s *session) less(o *session) bool {
	switch {
	case s.privileged != o.privileged:
		return o.privileged
	case s.size != o.size:
		return s.size < o.size
	default:
		return s.id < o.id
	}
}
