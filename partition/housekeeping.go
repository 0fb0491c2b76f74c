package partition

import "time"

// idleFileInterval is the interval of the check that closes files unused since the previous check.
const idleFileInterval = 5 * time.Second

// startHousekeeping schedules the periodic tasks: retention, producer expiry and closing idle
// files.
func (s *LogDir) startHousekeeping() {
	s.scheduleAfter("log.initial.task.delay.ms", s.checkRetention)
	s.scheduleAfter("producer.id.expiration.check.interval.ms", s.expireProducers)
	s.env.scheduler.After(idleFileInterval, s.closeIdleFiles)
}

// scheduleAfter runs a task after the number of milliseconds in a broker setting.
func (s *LogDir) scheduleAfter(setting string, task func(time.Time)) {
	s.env.scheduler.After(millis(s.brokerConfig().Int(setting)), task)
}

func (s *LogDir) closeIdleFiles(time.Time) {
	s.idleCloser.Add(func() { // its fsyncs must not block the scheduler
		s.env.fileCache.CloseIdle()
		s.env.scheduler.After(idleFileInterval, s.closeIdleFiles)
	})
}

func (s *LogDir) checkRetention(now time.Time) {
	for p := range s.All() {
		_ = p.applyRetention(s.env.clock.At(now)) // applyRetention logs its error.
		p.quiesce()
	}
	s.scheduleAfter("log.retention.check.interval.ms", s.checkRetention)
}

func (s *LogDir) expireProducers(now time.Time) {
	s.expireProducersAt(s.env.clock.At(now))
	s.scheduleAfter("producer.id.expiration.check.interval.ms", s.expireProducers)
}

func (s *LogDir) expireProducersAt(now time.Time) {
	expiration := s.brokerConfig().Int("producer.id.expiration.ms")
	for p := range s.All() {
		p.mu.Lock()
		if p.producers.table != nil {
			p.producers.table.Expire(now.UnixMilli(), expiration)
		}
		p.mu.Unlock()
	}
}

// quiesce releases the resources of a partition that has had no append since the previous call, and
// syncs it.
func (p *Partition) quiesce() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if touched := p.mu.active; touched || p.Err() != nil {
		p.mu.active = false
		return
	}
	if err := p.log.Quiesce(); err != nil {
		_ = p.storageErrorLocked(err) // on a full disk the index entries stay in memory
		return
	}
	if p.mu.replayBytes > maxCheapReplayBytes {
		p.syncs.advanceNext.Store(true)
	}
	if p.log.Durable() < p.log.End() || p.mu.replayBytes > maxCheapReplayBytes {
		p.syncs.request() // cheap, since writeback has finished by now; shortens recovery
	}
}

// startCleaning starts the cleaner's workers and enqueues all compacted logs.
func (s *LogDir) startCleaning() {
	s.env.cleaner.configure(s.brokerConfig())
	for p := range s.All() {
		if p.log != nil && p.cfg.Load().CleanupCompact {
			s.env.cleaner.enqueue(p)
		}
	}
}
