package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime/debug"
	"slices"
	"syscall"
	"time"
)

// clientGC is the default GOGC of this process, which runs the clients. Their live heap is small,
// so with GOGC=100 a bulk producer spends most of its time in page faults and takes CPU from the
// broker.
const clientGC = 800

func main() {
	if len(os.Args) > 1 && os.Args[1] == "limit" {
		exitOn(limitMain(os.Args[2:]))
		return
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(clientGC)
		debug.SetMemoryLimit(6 << 30) // the buffers of 200 clients, nine times over, would not fit
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer cancel()
	if len(os.Args) > 1 && os.Args[1] == "growth" {
		exitOn(growthMain(ctx, os.Args[2:]))
		return
	}
	if len(os.Args) > 1 && os.Args[1] == "cluster" {
		exitOn(clusterMain(ctx, os.Args[2:]))
		return
	}
	var o options
	flag.StringVar(&o.loads, "load", "", "run only the loads that match `pattern`")
	flag.StringVar(&o.peer, "peer", peerKafka, peerUsage)
	flag.UintVar(&o.acls, "acls", 0, "run Oncelog, not the peer, with the authorizer and `n` ACLs")
	flag.BoolVar(&o.list, "list", false, "list the loads")
	flag.IntVar(&o.rounds, "rounds", 5, "number of measured pairs")
	flag.Float64Var(&o.scale, "scale", 1, "scale factor for the length of each load")
	flag.DurationVar(&o.warmup, "warmup", 5*time.Minute, warmupUsage)
	flag.IntVar(&o.port, "port", 22200, "first listen port; each broker gets a range of ten")
	flag.StringVar(&o.dir, "dir", "", "`directory` for broker data (default $TMPDIR)")
	flag.StringVar(&o.out, "out", "", "`directory` for results.json, table.txt and chart.svg")
	o.pageFlags(flag.CommandLine)
	flag.Parse()
	exitOn(o.run(ctx))
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

type options struct {
	loads     string
	peer      string
	acls      uint
	list      bool
	rounds    int
	scale     float64
	warmup    time.Duration
	port      int
	dir       string
	out, page string
	summary   string
	keep      bool
}

func (o options) run(ctx context.Context) (err error) {
	loads, err := o.selectLoads()
	if err != nil {
		return err
	}
	if o.list {
		for _, l := range loads {
			fmt.Printf("%-24s %s\n", l.name, l.about)
		}
		return nil
	}
	if err := o.checkPage(); err != nil {
		return err
	}
	if err := o.checkACLs(loads); err != nil {
		return err
	}
	r := &runner{tool: os.Getenv("BENCH_TOOL"), rounds: o.rounds, scale: o.scale, log: os.Stderr}
	r.limits = o.peer == peerKafka
	r.dir, err = os.MkdirTemp(o.dir, "compare-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.dir)) }()
	r.brokers, err = o.brokerSpecs(ctx, r.dir)
	if err != nil {
		return err
	}
	if r.brokers[0].name == peerKafka {
		r.warmup = o.warmup
	}
	before := loadAverage()
	all, err := r.run(ctx, loads)
	report := newReport(all, o.peer, before+" to "+loadAverage(), o.scale)
	fmt.Print(report.text())
	if o.out != "" {
		err = errors.Join(err, report.write(o.out))
	}
	if o.page == "" {
		return err
	}
	if o.keep {
		err = errors.Join(err, report.mergePrevious(trimExt(o.page)+".json", allLoads()))
	}
	if o.summary != "" {
		err = errors.Join(err, report.writeSummary(o.summary))
	}
	return errors.Join(err, report.writePage(o.page))
}

func (o options) checkPage() error {
	if o.page != "" && o.peer != peerKafka {
		return errors.New("-page requires Kafka as the peer; use -out for other peers")
	}
	if o.summary != "" && o.page == "" {
		return errors.New("-summary requires -page")
	}
	return nil
}

// pageFlags defines the flags that update the results page.
func (o *options) pageFlags(flags *flag.FlagSet) {
	flags.StringVar(&o.page, "page", "", "Markdown `file` to update with the results")
	flags.StringVar(&o.summary, "summary", "", "with -page, Markdown `file` for the main figures")
	flags.BoolVar(&o.keep, "keep", false, "keep the page's results for loads that are not run")
}

// allLoads returns every load, in report order.
func allLoads() []load {
	return slices.Concat(produceLoads(), consumeLoads(), singleLoads(), latencyLoads(), txnLoads(),
		offsetLoads(), javaLoads(), flushLoads(), tlsLoads(), groupLoads(), consumerGroupLoads(),
		shareLoads(), startLoads())
}

// selectLoads returns the loads whose names match -load.
func (o options) selectLoads() (loads []load, err error) {
	pattern, err := regexp.Compile(o.loads)
	if err != nil {
		return nil, err
	}
	for _, l := range allLoads() {
		if pattern.MatchString(l.name) {
			loads = append(loads, l)
		}
	}
	if len(loads) == 0 {
		return nil, fmt.Errorf("no load matches %q", o.loads)
	}
	return loads, nil
}
