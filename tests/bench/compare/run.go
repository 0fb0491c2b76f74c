package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// runner runs loads against a set of brokers.
type runner struct {
	brokers []brokerSpec
	tool    string
	dir     string // parent of the brokers' directories
	rounds  int
	scale   float64
	warmup  time.Duration // the longest warm-up; 0 discards one round
	limits  bool          // also measure each load's limit
	log     io.Writer
}

// outcome holds all measurements of one load.
type outcome struct {
	Name, About string
	Unit        string
	When        string               // date, load average and scale
	Rounds      []map[string]figures // keyed by broker name or "limit"
	Warmups     map[string]warmup    `json:",omitempty"` // keyed by broker name
	goals       []goal
}

// shortDeleteDelay makes brokers remove a deleted topic's files before the next load starts.
const shortDeleteDelay = "log.segment.delete.delay.ms=50"

// memoryLoad names the pseudo-load that reports memory use after the loads with default settings.
const memoryLoad = "memory"

func memoryGoals() []goal { return []goal{{figure: "memory MiB", max: .15}} }

// run executes the loads. Consecutive loads with equal settings share broker processes.
func (r *runner) run(ctx context.Context, loads []load) (all []outcome, err error) {
	var group []load
	flush := func() error {
		done, err := r.runShared(ctx, group)
		all = append(all, done...)
		group = nil
		return err
	}
	for _, l := range loads {
		if l.standalone != nil || len(group) > 0 && !slices.Equal(group[0].settings, l.settings) {
			if err := flush(); err != nil {
				return all, err
			}
		}
		if l.standalone == nil {
			group = append(group, l)
			continue
		}
		o, err := r.runStandalone(ctx, l)
		if err != nil {
			return all, fmt.Errorf("%s: %w", l.name, err)
		}
		all = append(all, o)
	}
	return all, flush()
}

// runShared starts each broker once and runs all loads on it.
func (r *runner) runShared(ctx context.Context, loads []load) (all []outcome, err error) {
	if len(loads) == 0 {
		return nil, nil
	}
	var beds []*testbed
	defer func() {
		for _, b := range beds {
			err = errors.Join(err, b.close())
		}
	}()
	var settings []string
	var client *tls.Config
	if usesTLS(loads[0]) {
		settings, client, err = newCertificate(r.dir)
		if err != nil {
			return nil, err
		}
	}
	for _, c := range r.brokers {
		b, err := c.startTestbed(ctx, r.dir, slices.Concat(loads[0].settings, settings))
		if err != nil {
			return nil, err
		}
		b.tool = r.tool
		b.scale = r.scale
		b.tls = client
		beds = append(beds, b)
		if err := c.createACLs(ctx); err != nil {
			return nil, err
		}
	}
	for _, l := range loads {
		o, err := r.alternate(ctx, l, beds)
		if errors.Is(err, errNoTool) {
			fmt.Fprintf(r.log, "%s: skipped, %v\n", l.name, err)
			continue
		}
		if err != nil {
			return all, fmt.Errorf("%s: %w", l.name, err)
		}
		all = append(all, o)
	}
	if len(loads[0].settings) > 0 {
		return all, nil
	}
	after, err := r.memoryAfter(beds)
	return append(all, after), err
}

// startTestbed starts the broker in a new directory under parent.
func (c brokerSpec) startTestbed(
	ctx context.Context, parent string, settings []string,
) (*testbed, error) {
	dir, err := os.MkdirTemp(parent, "broker-")
	if err != nil {
		return nil, err
	}
	b, err := c.start(ctx, dir, append([]string{shortDeleteDelay}, settings...))
	return &testbed{broker: b, address: c.address()}, err
}

// close stops the broker or the cluster and removes its data.
func (b *testbed) close() error {
	if b.cluster != nil {
		return b.cluster.close()
	}
	return errors.Join(b.broker.stop(syscall.SIGTERM), os.RemoveAll(b.broker.dir))
}

// alternate warms up each broker on a load, and then visits every broker in each round.
func (r *runner) alternate(ctx context.Context, l load, beds []*testbed) (outcome, error) {
	o := outcome{Name: l.name, About: l.about, goals: l.goals, Warmups: map[string]warmup{}}
	for _, b := range beds {
		if l.cold {
			break
		}
		if r.warmup > 0 {
			r.logLine(l.name, b.broker.name, fmt.Sprint("  warming up for at most ", r.warmup))
		}
		w, err := warmUp(r.warmup, func() (float64, error) { return b.warmRound(ctx, l) })
		if err != nil {
			return o, fmt.Errorf("%s: %w", b.broker.name, err)
		}
		if r.warmup > 0 {
			o.Warmups[b.broker.name] = w
			r.logLine(l.name, b.broker.name, fmt.Sprintf("  warm-up %v, cpu %.3g", w, w.Costs))
		}
	}
	for range r.rounds {
		got := map[string]figures{}
		for _, b := range beds {
			res, err := l.run(ctx, b)
			if err != nil {
				return o, fmt.Errorf("%s: %w", b.broker.name, err)
			}
			o.Unit = res.unit
			got[b.broker.name] = b.figures(res)
		}
		if l.limit != nil && r.limits {
			f, err := l.limit.run(ctx, r.dir, r.scale)
			if err != nil {
				return o, err
			}
			got["limit"] = f
		}
		o.Rounds = append(o.Rounds, got)
		r.logRound(l.name, got)
	}
	return o, nil
}

// memoryAfter measures the brokers' resident memory after a series of loads.
func (r *runner) memoryAfter(beds []*testbed) (outcome, error) {
	o := outcome{
		Name: memoryLoad, About: "resident memory after the loads above", goals: memoryGoals(),
	}
	got := map[string]figures{}
	for _, b := range beds {
		now, peak, err := b.broker.memory()
		if err != nil {
			return o, err
		}
		got[b.broker.name] = figures{"memory MiB": now, "peak MiB": peak}
	}
	o.Rounds = append(o.Rounds, got)
	return o, nil
}

// runStandalone runs a load that starts its own brokers.
func (r *runner) runStandalone(ctx context.Context, l load) (outcome, error) {
	o := outcome{Name: l.name, About: l.about, goals: l.goals}
	for range r.rounds {
		got := map[string]figures{}
		for _, c := range r.brokers {
			f, err := r.withTempDir(c.name, func(dir string) (figures, error) {
				return l.standalone(ctx, r, c, dir)
			})
			if err != nil {
				return o, fmt.Errorf("%s: %w", c.name, err)
			}
			got[c.name] = f
		}
		o.Rounds = append(o.Rounds, got)
		r.logRound(l.name, got)
	}
	return o, nil
}

func (r *runner) withTempDir(name string, f func(dir string) (figures, error)) (figures, error) {
	dir, err := os.MkdirTemp(r.dir, name+"-")
	if err != nil {
		return nil, err
	}
	got, err := f(dir)
	return got, errors.Join(err, os.RemoveAll(dir))
}

func (r *runner) logRound(name string, got map[string]figures) {
	for _, broker := range sortedKeys(got) {
		f := got[broker]
		var line strings.Builder
		for _, k := range sortedKeys(f) {
			fmt.Fprintf(&line, "  %s %s", k, formatNumber(f[k]))
		}
		r.logLine(name, broker, line.String())
	}
}

func (r *runner) logLine(load, broker, text string) {
	fmt.Fprintf(r.log, "%s %-20s %-9s%s\n", time.Now().Format(time.TimeOnly), load, broker, text)
}
