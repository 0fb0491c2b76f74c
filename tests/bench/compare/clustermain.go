package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// kafkaJava has the heap and collector settings of Kafka's start script.
const kafkaJava = "java -Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20" +
	" -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent" +
	" -XX:MaxInlineLevel=15 -Djava.awt.headless=true"

// clusterOptions are the flags of compare cluster.
type clusterOptions struct {
	options
	brokers    string
	faults     int
	partitions int
	minutes    float64
	size       int
	backoff    time.Duration
	rtt        time.Duration
	profile    string
}

// clusterLoad is a load on three nodes.
type clusterLoad struct {
	load
	rounds  int
	alone   bool // runs on a new cluster, while no other is running
	distant bool // runs on clusters whose nodes are -rtt apart
	single  bool // also runs on [oneNode]
}

func parseClusterOptions(args []string) (o clusterOptions, err error) {
	flags := flag.NewFlagSet("compare cluster", flag.ExitOnError)
	flags.StringVar(&o.loads, "load", "", "run only the loads that match `pattern`")
	flags.BoolVar(&o.list, "list", false, "list the loads")
	flags.StringVar(&o.brokers, "brokers", "", "oncelog, and kafka or baseline, with a comma")
	flags.IntVar(&o.rounds, "rounds", 3, "number of measured pairs of most loads")
	flags.Float64Var(&o.scale, "scale", 1, "scale factor for the length of those loads")
	flags.DurationVar(&o.warmup, "warmup", 10*time.Minute, warmupUsage)
	flags.IntVar(&o.faults, "faults", 1, "number of measured pairs of the stop and kill loads")
	flags.IntVar(&o.partitions, "partitions", 3000, "number of partitions of the failover load")
	flags.Float64Var(&o.minutes, "minutes", 10, "length of the steady load on each broker")
	flags.IntVar(&o.size, "size", 100, "record size of the steady load in `bytes`")
	flags.DurationVar(&o.backoff, "backoff", 20*time.Millisecond, "retry and metadata backoff")
	flags.DurationVar(&o.rtt, "rtt", 60*time.Millisecond, "round trip of the distance loads")
	flags.IntVar(&o.port, "port", 22200, "first listen port; each node gets a range of ten")
	flags.StringVar(&o.dir, "dir", "", "`directory` for broker data (default $TMPDIR)")
	flags.StringVar(&o.out, "out", "", "`directory` for results.json and table.md")
	flags.StringVar(&o.profile, "profile", "", "`directory` for CPU profiles of Oncelog's nodes")
	o.pageFlags(flags)
	flags.Parse(args)
	o.peer = peerKafka
	if strings.Contains(o.brokers, peerBaseline) {
		o.peer = peerBaseline
	}
	if o.rtt <= 0 {
		return o, errors.New("-rtt must be positive")
	}
	return o, o.checkPage()
}

func clusterMain(ctx context.Context, args []string) error {
	o, err := parseClusterOptions(args)
	if err != nil {
		return err
	}
	return o.run(ctx)
}

func (o clusterOptions) run(ctx context.Context) (err error) {
	pattern, err := regexp.Compile(o.loads)
	if err != nil {
		return err
	}
	loads := slices.DeleteFunc(o.allLoads(), func(l clusterLoad) bool {
		return !pattern.MatchString(l.name)
	})
	if len(loads) == 0 {
		return fmt.Errorf("no load matches %q", o.loads)
	}
	if o.list {
		for _, l := range loads {
			fmt.Printf("%-20s %s\n", l.name, l.about)
		}
		return nil
	}
	o.dir, err = os.MkdirTemp(o.dir, "compare-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(o.dir)) }()
	specs, err := o.clusterSpecs(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(specs, func(s clusterSpec) bool { return s.name == peerKafka }) {
		o.warmup = 0
	}
	before := loadAverage()
	all, err := o.runLoads(ctx, specs, loads)
	r := newReport(all, o.peer, before+" to "+loadAverage(), o.scale)
	fmt.Print(r.clusterTable())
	return errors.Join(err, o.save(r))
}

// allLoads returns every load, in the order of execution.
func (o clusterOptions) allLoads() []clusterLoad {
	form := load{
		name: "form", about: "from starting three empty nodes until each lists three brokers",
		cold: true, goals: []goal{{figure: "formed s", max: 3, versus: absolute}},
		run: func(_ context.Context, b *testbed) (result, error) {
			return result{extra: figures{"formed s": b.cluster.formed.Seconds()}}, nil
		},
	}
	loads := []clusterLoad{{load: form, rounds: 1}}
	for _, l := range replicatedTxnLoads() {
		loads = append(loads, clusterLoad{load: l, rounds: o.rounds, single: true})
	}
	for _, l := range replicatedLoads() {
		loads = append(loads, clusterLoad{load: l, rounds: o.rounds})
	}
	for _, l := range moveLoads() {
		loads = append(loads, clusterLoad{load: l, rounds: o.rounds})
	}
	for _, l := range faultLoads() {
		loads = append(loads, clusterLoad{load: l, rounds: o.faults})
	}
	loads = append(loads, clusterLoad{load: failoverLoad(o.partitions), rounds: 1})
	for _, l := range distanceLoads(o.rtt) {
		loads = append(loads, clusterLoad{load: l, rounds: o.rounds, distant: true})
	}
	length := time.Duration(o.minutes * float64(time.Minute))
	return append(loads, clusterLoad{load: steadyLoad(length, o.size), rounds: 1, alone: true})
}

// clusterSpecs returns the selected brokers, building Oncelog if needed.
func (o clusterOptions) clusterSpecs(ctx context.Context) (specs []clusterSpec, err error) {
	libs := os.Getenv("BENCH_KAFKA_LIBS")
	names := strings.Split(o.brokers, ",")
	if o.brokers == "" {
		names = []string{peerKafka, "oncelog"}
		if libs == "" {
			names = names[1:]
		}
	}
	const file = " {dir}/server.properties"
	for i, name := range names {
		s := clusterSpec{backoff: o.backoff}
		s.name = name
		s.port = o.port + i*clusterSize*portsPerBroker
		switch {
		case name == peerKafka && libs != "":
			classes := " -cp '" + libs + "/*' "
			s.command = kafkaJava + classes + "kafka.Kafka" + file
			s.format = "java -XX:TieredStopAtLevel=1" + classes +
				"kafka.tools.StorageTool format -t Y29tcGFyZS1jbHVzdGVyMQ -c" + file
		case name == peerKafka:
			return nil, errors.New("set BENCH_KAFKA_LIBS to the directory of Kafka's jars")
		case name == "oncelog", name == peerBaseline:
			binary := os.Getenv("BENCH_BINARY")
			if name == peerBaseline {
				binary = cmp.Or(os.Getenv("BENCH_BASELINE_BINARY"), binary)
			}
			if binary == "" {
				binary, err = buildRelease(ctx, o.dir)
				if err != nil {
					return nil, err
				}
			}
			s.command = binary + " --config" + file
			if name != peerBaseline {
				s.single = binary + oncelogArgs
			}
			if o.profile != "" {
				s.password = rand.Text()
			}
		default:
			return nil, fmt.Errorf("unknown broker %q, want kafka, oncelog or baseline", name)
		}
		specs = append(specs, s)
	}
	return specs, nil
}

// runLoads runs the loads that share clusters, and then each of the others.
func (o clusterOptions) runLoads(
	ctx context.Context, specs []clusterSpec, loads []clusterLoad,
) (all []outcome, err error) {
	shared := func(distant bool) []clusterLoad {
		return slices.DeleteFunc(slices.Clone(loads), func(l clusterLoad) bool {
			return l.alone || l.distant != distant
		})
	}
	all, err = o.runTogether(ctx, specs, shared(false))
	far, e := o.runTogether(ctx, specs, shared(true))
	all = append(all, far...)
	err = errors.Join(err, e)
	for _, l := range loads {
		if !l.alone {
			continue
		}
		pair := outcome{Name: l.name, About: l.about, goals: l.goals, Warmups: map[string]warmup{}}
		got := map[string]figures{}
		for _, s := range specs {
			one, e := o.runTogether(ctx, []clusterSpec{s}, []clusterLoad{l})
			err = errors.Join(err, e)
			if len(one) > 0 {
				got[s.name] = one[0].Rounds[0][s.name]
				maps.Copy(pair.Warmups, one[0].Warmups)
				pair.Unit = one[0].Unit
				pair.Rounds = []map[string]figures{got}
			}
		}
		all = append(all, pair)
	}
	return all, err
}

// runTogether starts a cluster of each broker and alternates between them for each load.
func (o clusterOptions) runTogether(
	ctx context.Context, specs []clusterSpec, loads []clusterLoad,
) (all []outcome, err error) {
	if len(loads) == 0 {
		return nil, nil
	}
	var beds []*testbed
	defer func() {
		failed := err != nil
		for _, b := range beds {
			if failed {
				err = errors.Join(err, b.cluster.logs())
			}
			err = errors.Join(err, b.close())
		}
	}()
	for _, s := range specs {
		if loads[0].distant {
			s.rtt = o.rtt
		}
		b, err := s.startCluster(ctx, o.dir)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
		b.scale = o.scale
		beds = append(beds, b)
	}
	for _, l := range loads {
		got, err := o.runLoad(ctx, l, beds)
		if err != nil {
			return all, fmt.Errorf("%s: %w", l.name, err)
		}
		all = append(all, got)
	}
	return all, nil
}

// runLoad alternates between the clusters, and then profiles those that allow it.
func (o clusterOptions) runLoad(
	ctx context.Context, l clusterLoad, clusters []*testbed,
) (got outcome, err error) {
	beds := slices.Clone(clusters)
	for _, b := range clusters {
		if c := b.cluster; l.single && c.single != "" {
			spec := brokerSpec{name: oneNode, command: c.single, port: c.port + singlePort}
			one, e := spec.startTestbed(ctx, o.dir, nil)
			if e != nil {
				return got, e
			}
			defer func() { err = errors.Join(err, one.close()) }()
			one.scale = o.scale
			beds = append(beds, one)
		}
	}
	r := runner{
		dir: o.dir, rounds: l.rounds, scale: o.scale, warmup: o.warmup,
		limits: o.peer == peerKafka, log: os.Stderr,
	}
	if l.distant {
		r.warmup /= 5 // processor time is a small part of these figures
	}
	got, err = r.alternate(ctx, l.load, beds)
	got.addOverOneNode()
	for _, b := range clusters {
		if err == nil && b.cluster.password != "" && !l.cold && !l.distant && !l.alone {
			err = b.profile(ctx, l.load, o.profile)
		}
	}
	return got, err
}
