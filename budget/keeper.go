package budget

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/partition"
)

const (
	budgetSetting = "log.disk.budget"
	minAgeSetting = "log.disk.budget.min.age.ms"
)

const (
	// busyInterval bounds the time between passes while there are appends, so that other files are
	// noticed. idleInterval applies without appends, while usage is above the target.
	busyInterval = 5 * time.Second
	idleInterval = time.Minute
	// retryInterval is the age of a plan at which a refusal starts a pass.
	retryInterval = time.Second
	// logInterval is how long the stage must stay lower before the change is logged.
	logInterval = time.Minute
)

// Options configure a Keeper. All fields are required.
type Options struct {
	NodeID   int32
	FS       vfs.FS
	Replicas func() *partition.LogDirs // called only after Start
	Config   func() *config.Broker
	// TopicConfig returns a topic's newest settings, which its replicas may not have yet.
	TopicConfig func(topic string) *config.Topic
	Logger      *slog.Logger
	Registerer  prometheus.Registerer
}

// A Keeper enforces the budget of one node. It is safe for concurrent use.
type Keeper struct {
	opts    Options
	metrics *metrics
	// watch is false while appends may skip admission control, until the next alarm.
	watch  atomic.Bool
	state  atomic.Pointer[state]      // nil without a budget
	shown  atomic.Pointer[writeTimes] // of the last report, which inspects more logs than a pass
	passes sync.WaitGroup
	active atomic.Bool // between Start and Stop; written under mu

	mu struct {
		sync.Mutex
		running, again bool
		timer          *time.Timer
	}

	// Owned by the running pass.
	logged  map[*partition.LogDir]loggedStage
	failing bool // the last measurement failed, which has been logged
}

// state is the immutable result of a pass.
type state struct {
	admissions map[*partition.LogDir]*admission
	times      writeTimes
	tight      bool
}

type loggedStage struct {
	stage Stage
	seen  time.Time // when the disk was last in that stage
}

// New returns a Keeper that does nothing until Start.
func New(o Options) *Keeper {
	k := &Keeper{opts: o, logged: map[*partition.LogDir]loggedStage{}}
	k.metrics = newMetrics(k)
	o.Registerer.MustRegister(k.metrics)
	return k
}

// Start begins to enforce the budget. The replicas must have their topics' settings.
func (k *Keeper) Start() {
	k.active.Store(true)
	k.Reconsider()
}

// Stop waits for the running pass and prevents further ones.
func (k *Keeper) Stop() {
	k.mu.Lock()
	k.active.Store(false)
	if k.mu.timer != nil {
		k.mu.timer.Stop()
	}
	k.mu.Unlock()
	k.passes.Wait()
}

// Reconsider starts a pass after a change of the settings, unless there was and is no budget.
func (k *Keeper) Reconsider() {
	k.mu.Lock()
	running := k.mu.running
	k.mu.Unlock()
	if running || k.state.Load() != nil || k.opts.Config().String(budgetSetting) != "" {
		k.wake()
	}
}

// Tight reports whether the last pass slowed or refused producers. It measures nothing.
func (k *Keeper) Tight() bool {
	s := k.state.Load()
	return s != nil && s.tight
}

// onAlarm is the callback for LogDir.SetAlarm.
func (k *Keeper) onAlarm() {
	k.watch.Store(true)
	k.wake()
}

// wake starts a pass, or another one after the running one. It does not block.
func (k *Keeper) wake() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.again = true
	if k.active.Load() && !k.mu.running {
		k.mu.running = true
		k.passes.Go(func() {
			for next := time.Duration(0); k.proceed(next); {
				next = k.pass()
			}
		})
	}
}

// proceed reports whether another pass is due. If not, it schedules one after next, unless that is
// zero.
func (k *Keeper) proceed(next time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.mu.timer != nil {
		k.mu.timer.Stop()
	}
	k.mu.running = k.mu.again && k.active.Load()
	k.mu.again = false
	if !k.mu.running && k.active.Load() && next > 0 {
		k.mu.timer = time.AfterFunc(next, k.wake)
	}
	return k.mu.running
}

// current returns the settings and their budget.
func (k *Keeper) current() (cfg *config.Broker, b config.DiskBudget, set bool) {
	cfg = k.opts.Config()
	b, _ = config.ParseDiskBudget(cfg.String(budgetSetting)) // config has checked it
	return cfg, b, b != config.DiskBudget{}
}

// pass measures, plans and acts. It returns the time until the next one, or 0 to await an append.
func (k *Keeper) pass() (next time.Duration) {
	cfg, b, set := k.current()
	if !set {
		k.state.Store(nil)
		k.watch.Store(false)
		for _, dir := range k.opts.Replicas().Online() {
			dir.LimitMerges(0)
		}
		return 0
	}
	volumes, err := k.measure(cfg, b)
	if err != nil {
		if !k.failing {
			k.opts.Logger.Error("cannot measure the disks for "+budgetSetting, "err", err)
		}
		k.failing = true
		return busyInterval // the last allowance stays in force
	}
	k.failing = false
	s := &state{admissions: map[*partition.LogDir]*admission{}, times: writeTimes{}}
	admissions := make([]*admission, len(volumes))
	plans := make([]Plan, len(volumes))
	watch := false
	for i, v := range volumes {
		reclaiming := v.Stage() >= Reclaiming
		k.inspect(v, func(l *Log) bool { return reclaiming || l.Bytes >= v.Grain() }, nil, s.times)
		plans[i] = Decide(&v.Disk)
		a := newAdmission(v, &plans[i])
		for _, dir := range v.dirs {
			s.admissions[dir] = a
			dir.LimitMerges(v.Grain())
		}
		if before := k.admissionOf(v.dirs[0]); before == nil || before.spent() > 0 {
			next = busyInterval
		} else if next == 0 && (v.Used > v.Target() || v.Stage() >= Slowing) {
			next = idleInterval
		}
		admissions[i] = a
		watch = watch || a.Produce-a.step < a.SlowBelow
	}
	for i := range plans {
		s.tight = s.tight || plans[i].After.Stage() >= Slowing
	}
	k.state.Store(s)
	k.watch.Store(watch || next != busyInterval)
	for i, v := range volumes {
		step := admissions[i].step / int64(len(v.dirs))
		if next != busyInterval {
			step = 1
		}
		for j, dir := range v.dirs {
			dir.SetAlarm(v.appended[j]+step, k.onAlarm)
		}
		k.logStage(v, &plans[i], admissions[i].advice)
	}
	for i, v := range volumes {
		if k.carryOut(cfg, v, &plans[i]) {
			k.wake() // the allowance does not include the freed space yet
		} else if slices.ContainsFunc(plans[i].Next, Victim.awaitsCheck) {
			next = retryInterval // the bucket has yet to confirm the copy
		}
	}
	return next
}

func (v Victim) awaitsCheck() bool { return v.Due && v.copied }

// carryOut executes a plan and reports whether it deleted anything. It stops when the settings
// change, so that an operator can revert a mistaken budget.
func (k *Keeper) carryOut(cfg *config.Broker, v *volume, p *Plan) (deleted bool) {
	for _, l := range p.Roll {
		_ = l.replica.Space().Roll(l.active().Base, v.Now) // the partition logs its errors
	}
	for i, victim := range append(p.Expired, p.Next...) {
		if !k.active.Load() || k.opts.Config() != cfg {
			return deleted
		}
		if victim.Due && victim.Held == "" && k.delete(v, victim, i < len(p.Expired)) {
			deleted = true
		}
	}
	for _, l := range p.Compact {
		l.replica.Space().Compact()
	}
	return deleted
}

func (k *Keeper) delete(v *volume, victim Victim, expired bool) bool {
	l := victim.Log
	newest := k.opts.TopicConfig(l.Topic)
	allow := func(cfg *config.Topic) bool {
		return !expired && !victim.copied && !newest.Tiered && Kept(l.Topic, cfg) == "" &&
			Kept(l.Topic, newest) == ""
	}
	deleted, err := l.replica.Space().Delete(victim.Base, victim.Next, allow, v.Now)
	log := k.opts.Logger.With("topic", l.Topic, "partition", l.Partition,
		"first", victim.Base, "last", victim.Next-1, "bytes", victim.Bytes)
	switch {
	case deleted && expired:
		log.Info("retention removed a segment")
	case deleted && victim.copied:
		log.Info("disk budget removed a segment that is tiered")
	case deleted:
		k.metrics.deletedSegments.Inc()
		k.metrics.deletedBytes.Add(float64(victim.Bytes))
		log.Info("disk budget deleted a segment", "used", v.Used, "target", v.Target(),
			"age", v.Now.Sub(victim.Written).Round(time.Second))
	}
	if deleted && err != nil {
		log.Warn("cannot remove segment", "err", err)
	}
	return deleted
}

// logStage logs a higher stage immediately, and a lower one after logInterval.
func (k *Keeper) logStage(v *volume, p *Plan, advice string) {
	stage := p.After.Stage()
	last := k.logged[v.dirs[0]]
	if stage < last.stage && v.Now.Sub(last.seen) < logInterval {
		return
	}
	k.logged[v.dirs[0]] = loggedStage{stage, v.Now}
	log := k.opts.Logger.With(
		"stage", stage, "dir", v.dirs[0].Path(), "used", p.After.Used, "limit", p.After.Limit())
	switch {
	case stage == last.stage:
	case stage >= Slowing:
		log.Warn("disk budget is holding producers back", "advice", advice)
	default:
		log.Info("disk budget changed its stage")
	}
}
