package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"
)

// dimension is a kind of broker state to grow, paired with a request to measure at each size.
type dimension struct {
	name   string // the state that grows
	about  string // the measured request
	points []int
	setup  func(ctx context.Context, b *testbed) (fixture, error)
}

// fixture builds up and probes the state of one dimension on one broker.
type fixture interface {
	// grow increases the state to size n, which never decreases between calls.
	grow(ctx context.Context, n int) error
	// probe performs the measured request on a random part of the state.
	probe(ctx context.Context) error
	close()
}

// point is the median cost of a request at size N.
type point struct {
	N       int
	CPU     float64 // broker CPU time in microseconds
	Latency float64 // microseconds
}

// curve holds the points of one dimension on one broker.
type curve struct {
	Dimension, About, Broker string
	Points                   []point
}

const (
	probeRounds = 5
	probes      = 4000 // per round
)

// growthMain implements "compare growth".
func growthMain(ctx context.Context, args []string) (err error) {
	flags := flag.NewFlagSet("growth", flag.ExitOnError)
	var o options
	flags.StringVar(&o.loads, "load", "", "measure only the dimensions that match `pattern`")
	flags.StringVar(&o.peer, "peer", peerKafka, peerUsage)
	flags.Float64Var(&o.scale, "scale", 1, "scale factor for the sizes")
	flags.IntVar(&o.port, "port", 22200, "first listen port; each broker gets a range of ten")
	flags.StringVar(&o.dir, "dir", "", "`directory` for broker data (default $TMPDIR)")
	flags.StringVar(&o.page, "page", "", "Markdown `file` to update with the results")
	flags.Parse(args)
	pattern, err := regexp.Compile(o.loads)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.dir, "growth-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	specs, err := o.brokerSpecs(ctx, dir)
	if err != nil {
		return err
	}
	r := &runner{dir: dir, scale: o.scale, log: os.Stderr}
	g := growthReport{Date: time.Now().Format(time.DateOnly), Machine: machine()}
	for _, d := range dimensions() {
		for _, c := range specs {
			if !pattern.MatchString(d.name) {
				continue
			}
			one, err := r.curve(ctx, d, c)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", d.name, c.name, err)
			}
			g.Curves = append(g.Curves, one)
		}
	}
	io.WriteString(os.Stdout, g.table())
	if o.page != "" {
		return g.writePage(o.page)
	}
	return nil
}

// curve starts a new broker and measures it at every size of d.
func (r *runner) curve(ctx context.Context, d dimension, c brokerSpec) (got curve, err error) {
	got = curve{Dimension: d.name, About: d.about, Broker: c.name}
	_, err = r.withTempDir(c.name, func(dir string) (_ figures, err error) {
		broker, err := c.start(ctx, dir, nil)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, broker.stop(syscall.SIGKILL)) }()
		b := &testbed{broker: broker, address: c.address(), scale: r.scale}
		g, err := d.setup(ctx, b)
		if err != nil {
			return nil, err
		}
		defer g.close()
		for _, n := range d.points {
			n = b.scaled(n)
			if k := len(got.Points); k > 0 && got.Points[k-1].N == n {
				continue // scaling made two sizes equal
			}
			if err := g.grow(ctx, n); err != nil {
				return nil, fmt.Errorf("grow to %d: %w", n, err)
			}
			p, err := b.measure(ctx, g)
			if err != nil {
				return nil, fmt.Errorf("at %d: %w", n, err)
			}
			p.N = n
			got.Points = append(got.Points, p)
			fmt.Fprintf(r.log, "%s %-18s %-9s %10d  cpu us %-6s p50 us %s\n",
				time.Now().Format(time.TimeOnly), d.name, c.name, n, formatNumber(p.CPU),
				formatNumber(p.Latency))
		}
		return nil, nil
	})
	return got, err
}

// measure returns the median cost of a probe, excluding the warm-up rounds.
func (b *testbed) measure(ctx context.Context, g fixture) (point, error) {
	const warmups = 1 // rounds to discard
	var cpu, latency []float64
	for round := range probeRounds + warmups {
		took := make([]float64, 0, probes)
		if err := b.begin(); err != nil {
			return point{}, err
		}
		for range probes {
			start := time.Now()
			if err := g.probe(ctx); err != nil {
				return point{}, err
			}
			took = append(took, float64(time.Since(start).Nanoseconds())/1e3)
		}
		if err := b.end(); err != nil {
			return point{}, err
		}
		if round >= warmups {
			cpu = append(cpu, float64((b.after.cpu-b.before.cpu).Nanoseconds())/1e3/probes)
			latency = append(latency, median(took))
		}
	}
	return point{CPU: median(cpu), Latency: median(latency)}, nil
}

func powersOfTen(last int) (points []int) {
	for n := 1; n <= last; n *= 10 {
		points = append(points, n)
	}
	return points
}

func dimensions() []dimension {
	return []dimension{
		{"partitions", "Produce to any of them", powersOfTen(10000), newManyPartitions},
		{"connections", "Produce over any of them", powersOfTen(1000), newManyConnections},
		{"MB of log", "Produce, and Fetch anywhere", append(powersOfTen(10000), 20000), newLongLog},
		{"producer ids", "idempotent Produce of any of them",
			powersOfTen(100000), newManyProducers},
		{"groups", "OffsetCommit of any of them", powersOfTen(10000), newManyGroups},
		{"open transactions", "another transaction, begin to commit",
			powersOfTen(10000), newManyTransactions},
	}
}

func randomElement[T any](list []T) T { return list[rand.IntN(len(list))] }

var growthValue = slices.Repeat([]byte("x"), 100)
