package budget

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/log"
	"oncelog/partition"
)

// settleTime is how long other files must hold their space before segments are deleted for them.
// It covers temporary files, and file systems that free deleted space with a delay.
const settleTime = time.Minute

// A volume is one measurement of a disk.
type volume struct {
	Disk
	dirs     []*partition.LogDir
	appended []int64 // to each of dirs, before the measurement
	kept     int64   // by the replicas of deleted topics
	room     roomHistory
	next     bool // set by markNext
}

// A roomHistory smooths a disk's room: an increase applies immediately, and a decrease only after
// settleTime.
type roomHistory struct {
	lasting int64
	since   time.Time // of the first measurement below lasting; zero if there is none
	peak    int64     // the most room since then
}

func (h roomHistory) with(room int64, now time.Time) roomHistory {
	switch {
	case room >= h.lasting:
		return roomHistory{lasting: room}
	case h.since.IsZero():
		return roomHistory{h.lasting, now, room}
	case now.Sub(h.since) >= settleTime:
		return roomHistory{max(h.peak, room), now, room}
	}
	return roomHistory{h.lasting, h.since, max(h.peak, room)}
}

// measure returns the sizes of the disks and their logs, without segments.
func (k *Keeper) measure(cfg *config.Broker, b config.DiskBudget) ([]*volume, error) {
	var volumes []*volume
	var all int64
	now := time.Now()
	devices := map[uint64]*volume{}
	for _, dir := range k.opts.Replicas().Online() {
		info, err := k.opts.FS.Stat(dir.Path())
		if err != nil {
			return nil, err
		}
		v := devices[vfs.Device(info)]
		if v == nil {
			v = &volume{Disk: Disk{Now: now}}
			v.MinAge = time.Duration(cfg.Int(minAgeSetting)) * time.Millisecond
			v.Total, v.Free, err = k.opts.FS.Usage(dir.Path())
			if err != nil {
				return nil, err
			}
			if v.Total <= 0 {
				return nil, fmt.Errorf("the file system of %s does not report its size", dir.Path())
			}
			devices[vfs.Device(info)] = v
			volumes = append(volumes, v)
			all += v.Total
		}
		v.dirs = append(v.dirs, dir)
		v.appended = append(v.appended, dir.Appended())
		v.kept += dir.KeptBytes()
		v.Cleaners += cfg.Int("log.cleaner.threads")
		for p := range dir.All() {
			l := &Log{
				Topic: p.Topic(), Partition: p.Index(), Config: p.Space().Config(), Bytes: p.Size(),
				replica: p,
			}
			v.Logs = append(v.Logs, l)
			v.Used += l.Bytes
		}
	}
	for _, v := range volumes {
		if a := k.admissionOf(v.dirs[0]); a != nil {
			v.room = a.room
		}
		// Deleted topics are given up first, so they cause no deletion of segments.
		v.room = v.room.with(v.withoutKept().Room(), now)
		v.Budget = Share(b, v.Total, all)
		v.LastingRoom = v.room.lasting
	}
	return volumes, nil
}

// withoutKept returns the state of the disk once its deleted topics are given up.
func (v *volume) withoutKept() Space {
	s := v.Space
	s.Free += v.kept
	return s
}

// Crowded returns the log directories whose disks have no room for deleted topics. With a budget,
// those count as usage, and must not bring it to the stage Reclaiming. Without one, they must not
// take the reserve.
func (k *Keeper) Crowded() (dirs []*partition.LogDir) {
	cfg, b, set := k.current()
	volumes, _ := k.measure(cfg, b) // Without a measurement, nothing is given up.
	for _, v := range volumes {
		s := v.Space
		s.Used += v.kept
		if v.kept > 0 && (s.Free < s.reserve() || set && s.Stage() >= Reclaiming) {
			dirs = append(dirs, v.dirs...)
		}
	}
	return dirs
}

// cordoned reports whether no directory of v gets new replicas.
func (v *volume) cordoned(cfg *config.Broker) bool {
	return !slices.ContainsFunc(v.dirs,
		func(dir *partition.LogDir) bool { return !cfg.Cordons(dir.Path()) })
}

// markNext finds the disks that may get the next new replica. The controller chooses the uncordoned
// directory with the fewest replicas, without regard to size.
func markNext(volumes []*volume, cfg *config.Broker) {
	counts := map[*partition.LogDir]int{}
	for _, v := range volumes {
		for _, l := range v.Logs {
			counts[l.replica.Space().Dir()]++
		}
	}
	fewest := func(v *volume) int {
		n := math.MaxInt
		for _, dir := range v.dirs {
			if !cfg.Cordons(dir.Path()) {
				n = min(n, counts[dir])
			}
		}
		return n
	}
	lowest := math.MaxInt
	for _, v := range volumes {
		lowest = min(lowest, fewest(v))
	}
	for _, v := range volumes {
		v.next = lowest < math.MaxInt && fewest(v) == lowest
	}
}

// Extent describes all disks of a node to the balancer.
type Extent struct {
	Capacity int64 // 0 if the disks cannot be measured
	Used     int64 // by the logs
	// Limit is the size to which new replicas can grow the logs. They must fit the budget of each
	// disk that may get the next one.
	Limit    int64
	Headroom int64 // beyond Limit, up to the whole budget
	Budgeted bool
	AtBudget bool // a disk has reached the stage Reclaiming
}

// Extent measures the disks, which new replicas may fill to maxPercent. After an error, only
// Budgeted is set.
func (k *Keeper) Extent(maxPercent int64) (Extent, error) {
	cfg, b, set := k.current()
	volumes, err := k.measure(cfg, b)
	e := Extent{Budgeted: set}
	for _, v := range volumes {
		e.Capacity += v.Total
		e.Used += v.Used
		e.AtBudget = e.AtBudget || set && v.Stage() >= Reclaiming
		e.Limit += max(v.Used+v.Free-percent(v.Total, 100-maxPercent), 0)
	}
	markNext(volumes, cfg)
	highest := e.Limit
	for _, v := range volumes {
		if set && v.next {
			e.Limit = min(e.Limit, e.Used-v.Used+v.Target())
			highest = min(highest, e.Used-v.Used+v.Limit())
		}
	}
	e.Headroom = max(highest-e.Limit, 0)
	return e, err
}

// A fileKey identifies a segment with its contents. An append changes it.
type fileKey struct {
	replica           *partition.Partition
	base, next, bytes int64
}

// writeTimes caches the modification times of segments.
type writeTimes map[fileKey]time.Time

// inspect adds the segments to the logs that want selects, and their times to seen. A log that
// cannot be read stays without segments, so nothing of it is deleted.
func (k *Keeper) inspect(v *volume, want func(*Log) bool, cached, seen writeTimes) {
	slices.SortFunc(v.Logs, func(a, b *Log) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	var known writeTimes
	if s := k.state.Load(); s != nil {
		known = s.times
	}
	for _, l := range v.Logs {
		if l.Bytes == 0 || cluster.IsInternal(l.Topic) || !want(l) {
			continue
		}
		f, err := l.replica.Space().Footprint(v.Now)
		if err != nil {
			continue
		}
		l.Expired = f.Expired
		l.Copied = f.Copied
		l.FirstDirty = f.FirstDirty
		l.LastStable = f.LSO
		l.HighWatermark = f.HW
		deletable := Kept(l.Topic, l.Config) == ""
		for _, s := range f.Segments {
			key := fileKey{l.replica, s.Base, s.Next, s.Size}
			written, ok := known[key]
			if !ok {
				written, ok = cached[key]
			}
			if !ok && deletable && s.Size > 0 {
				// Producers set record timestamps, so only the file's time shows how long consumers
				// have had to read the records.
				written = v.Now // if Stat fails, treat it as new
				name := filepath.Join(f.Dir, log.FileName(s.Base, log.ExtLog))
				if info, err := k.opts.FS.Stat(name); err == nil {
					written = info.ModTime()
					ok = true
				}
			}
			if ok {
				seen[key] = written
			}
			l.Segments = append(l.Segments, Segment{s.Base, s.Next, s.Size, written})
		}
	}
}
