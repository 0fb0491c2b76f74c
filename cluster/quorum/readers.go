package quorum

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxReadWait limits how long a new configuration waits for a reader. A goroutine may go on to a
// snapshot or a slow disk before it calls the transport again. A late read still gets the same id.
const maxReadWait = 100 * time.Millisecond

// readers prevents a data race in hashicorp/raft 1.8. When a follower has accepted entries, raft's
// goroutine for it reads the follower's id without a lock. The main loop overwrites that id
// together with the address, in the step that stores a new configuration.
//
// The goroutine counts as a reader from the follower's answer until its next call of the transport.
// The step waits for the readers, and a new reader waits for the step.
type readers struct {
	mu     sync.Mutex
	active map[raft.ServerID]read
	// stored counts the steps that have stored a configuration, and finished those that are over.
	stored, finished uint64
}

// A read stays open if its goroutine exits, because the term has ended or the follower is removed.
type read struct {
	term uint64
	done chan struct{}
}

// begin starts a read for a follower. If a step may be under way, it first calls awaitStep, and
// returns its error.
func (r *readers) begin(id raft.ServerID, term uint64, awaitStep func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.finished < r.stored {
		step := r.stored
		r.mu.Unlock()
		err := awaitStep()
		r.mu.Lock()
		if err != nil {
			return err
		}
		r.finished = max(r.finished, step)
	}
	if r.active == nil {
		r.active = map[raft.ServerID]read{}
	}
	r.active[id] = read{term, make(chan struct{})}
	return nil
}

// end ends the read for a follower, if there is one.
func (r *readers) end(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if open, ok := r.active[id]; ok {
		close(open.done)
		delete(r.active, id)
	}
}

// exclude is called by the step, and blocks until the reads for the servers in term have ended.
func (r *readers) exclude(servers []raft.Server, term uint64) {
	var reads []chan struct{}
	r.mu.Lock()
	r.stored++
	for _, s := range servers {
		if open, ok := r.active[s.ID]; ok && open.term == term {
			reads = append(reads, open.done)
		}
	}
	r.mu.Unlock()

	limit := time.After(maxReadWait)
	for _, done := range reads {
		select {
		case <-done:
		case <-limit:
			return
		}
	}
}
