package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

// startLoads returns the loads that start, stop and kill their own brokers.
func startLoads() []load {
	fast := []goal{
		{figure: "empty s", max: .1}, {figure: "clean s", max: .1}, {figure: "killed s", max: .1},
	}
	loads := []load{
		{
			name:       "start/empty",
			about:      "exec to first ack: empty directory, after a clean stop, after SIGKILL",
			standalone: measureStart,
			goals:      fast,
		},
		{
			name:       "start/10GiB",
			about:      "the same with 10 GiB of records",
			standalone: measureStartWithData,
			goals:      fast[1:],
		},
		{
			name:       "idle/empty",
			about:      "no topics, no clients, 20 s",
			standalone: measureIdle,
			goals:      []goal{{figure: "idle %", max: .05}, {figure: "memory MiB", max: .1}},
		},
	}
	for _, n := range []int{1, 1000, 5000, 9999} { // one request can create at most 9,999
		l := load{name: fmt.Sprint("partitions/", n), about: "one topic, one record per partition",
			standalone: func(
				ctx context.Context, _ *runner, c brokerSpec, dir string,
			) (figures, error) {
				return measurePartitions(ctx, c, dir, n)
			}}
		if n == 5000 {
			l.goals = []goal{
				{figure: "create s", max: .1}, {figure: "KiB/partition", max: .21},
				{figure: "files", max: .05}, {figure: "metadata ms", max: .3},
				{figure: "clean s", max: .1}, {figure: "killed s", max: .1},
			}
		}
		loads = append(loads, l)
	}
	return loads
}

// uptime returns the time since the broker process started.
func (b *broker) uptime() (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.pid))
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	const (
		startTime      = 19
		ticksPerSecond = 100
	)
	ticks, err := strconv.ParseInt(fields[startTime], 10, 64)
	if err != nil {
		return 0, err
	}
	var now unix.Timespec
	const bootTime = 7 // CLOCK_BOOTTIME, which package unix defines only on Linux
	if err := unix.ClockGettime(bootTime, &now); err != nil {
		return 0, err
	}
	return time.Duration(now.Nano() - ticks*int64(time.Second/ticksPerSecond)), nil
}

// firstRecord retries producing to topic until it succeeds, then returns the broker's uptime.
func (b *broker) firstRecord(ctx context.Context, topic string) (seconds float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	produce, err := produceFrame(topic, 0, -1, []byte("value"), 1)
	if err != nil {
		return 0, err
	}
	for {
		err = b.tryRecord(ctx, topic, produce)
		if err == nil {
			age, err := b.uptime()
			return age.Seconds(), err
		}
		if e := pause(ctx, pollInterval); e != nil {
			return 0, errors.Join(e, err)
		}
	}
}

func (b *broker) tryRecord(ctx context.Context, topic string, produce []byte) error {
	cl, err := dial(ctx, b.address())
	if err != nil {
		return err
	}
	defer cl.close()
	cl.conn.SetDeadline(time.Now().Add(startTimeout))
	meta := kmsg.NewPtrMetadataRequest()
	meta.Version = 9
	meta.AllowAutoTopicCreation = true
	meta.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	if _, err := cl.roundTrip(meta); err != nil {
		return err
	}
	for range 100 {
		if err := cl.send(produce); err != nil {
			return err
		}
		response, err := cl.receive()
		if err != nil {
			return err
		}
		resp := kmsg.NewPtrProduceResponse()
		resp.Version = 9
		if err := decode(response, resp); err != nil {
			return err
		}
		if resp.Topics[0].Partitions[0].ErrorCode == 0 {
			return nil
		}
		if err := pause(ctx, pollInterval); err != nil {
			return err
		}
	}
	return kerr.NotLeaderForPartition
}

// measureStart times a start in an empty directory and the restarts that follow.
func measureStart(ctx context.Context, _ *runner, c brokerSpec, dir string) (figures, error) {
	f := figures{}
	b, err := c.start(ctx, dir, nil)
	if err != nil {
		return nil, err
	}
	f["empty s"], err = b.firstRecord(ctx, "first")
	if err != nil {
		return nil, errors.Join(err, b.stop(syscall.SIGKILL))
	}
	return f, measureRestarts(ctx, b, "first", f)
}

// measureRestarts times a start after SIGTERM and one after SIGKILL. It leaves the broker stopped.
func measureRestarts(ctx context.Context, b *broker, topic string, f figures) error {
	for _, end := range []struct {
		name   string
		signal syscall.Signal
	}{{"clean s", syscall.SIGTERM}, {"killed s", syscall.SIGKILL}} {
		if end.signal == syscall.SIGKILL {
			if err := pause(ctx, time.Second); err != nil {
				return err
			}
		}
		err := b.stop(end.signal)
		if err != nil {
			return err
		}
		b, err = b.brokerSpec.start(ctx, b.dir, nil)
		if err != nil {
			return err
		}
		f[end.name], err = b.firstRecord(ctx, topic)
		if err != nil {
			return errors.Join(err, b.stop(syscall.SIGKILL))
		}
	}
	return b.stop(syscall.SIGKILL)
}

// measureStartWithData times restarts of a broker that holds 10 GiB at full scale.
func measureStartWithData(
	ctx context.Context, r *runner, c brokerSpec, dir string,
) (figures, error) {
	b, err := c.start(ctx, dir, nil)
	if err != nil {
		return nil, err
	}
	bed := &testbed{broker: b, address: c.address(), scale: r.scale}
	topic, err := bed.createTopic(ctx, 12)
	if err == nil {
		_, err = consumeLoad{bytes: 10 << 30, partitions: 12}.fill(ctx, bed, topic)
	}
	if err != nil {
		return nil, errors.Join(err, b.stop(syscall.SIGKILL))
	}
	f := figures{}
	return f, measureRestarts(ctx, b, topic, f)
}

// measureIdle measures the CPU and memory use of a broker without clients.
func measureIdle(ctx context.Context, r *runner, c brokerSpec, dir string) (f figures, err error) {
	b, err := c.start(ctx, dir, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.stop(syscall.SIGTERM)) }()
	const (
		settle = 10 * time.Second
		watch  = 20 * time.Second
	)
	if err := pause(ctx, settle); err != nil {
		return nil, err
	}
	before, err := b.sample()
	if err != nil {
		return nil, err
	}
	if err := pause(ctx, time.Duration(float64(watch)*r.scale)); err != nil {
		return nil, err
	}
	after, err := b.sample()
	if err != nil {
		return nil, err
	}
	now, _, err := b.memory()
	return figures{
		"idle %":     100 * (after.cpu - before.cpu).Seconds() / after.at.Sub(before.at).Seconds(),
		"memory MiB": now,
	}, err
}

// measurePartitions measures a broker with one topic of n partitions, each holding one record.
// "bench partitions" reports more detail.
func measurePartitions(
	ctx context.Context, c brokerSpec, dir string, n int,
) (f figures, err error) {
	b, err := c.start(ctx, dir, nil)
	if err != nil {
		return nil, err
	}
	running := b
	defer func() {
		if err != nil {
			err = errors.Join(err, running.stop(syscall.SIGKILL))
		}
	}()
	const settle = 10 * time.Second
	if err := pause(ctx, settle); err != nil {
		return nil, err
	}
	before, _, err := b.memory()
	if err != nil {
		return nil, err
	}
	bed := &testbed{broker: b, address: c.address()}
	start := time.Now()
	topic, err := bed.createTopic(ctx, n)
	if err != nil {
		return nil, err
	}
	f = figures{"create s": time.Since(start).Seconds()}
	if err := fillEach(ctx, c.address(), topic, n); err != nil {
		return nil, err
	}
	if err := pause(ctx, settle); err != nil {
		return nil, err
	}
	f["metadata ms"], err = metadataTime(ctx, c.address())
	if err != nil {
		return nil, err
	}
	after, _, err := b.memory()
	if err != nil {
		return nil, err
	}
	files, err := b.descriptors()
	if err != nil {
		return nil, err
	}
	f["memory MiB"] = after
	f["files"] = float64(files)
	if n > 1 {
		f["KiB/partition"] = (after - before) * 1024 / float64(n)
	}
	return f, measureRestarts(ctx, b, topic, f)
}

// metadataTime returns the median latency of a Metadata request for all topics.
func metadataTime(ctx context.Context, address string) (ms float64, err error) {
	cl, err := dial(ctx, address)
	if err != nil {
		return 0, err
	}
	defer cl.close()
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	request := frame(req)
	var times []float64
	for range 9 {
		start := time.Now()
		if err := cl.send(request); err != nil {
			return 0, err
		}
		if _, err := cl.receive(); err != nil {
			return 0, err
		}
		times = append(times, float64(time.Since(start).Microseconds())/1000)
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}

// fillEach produces a record to each partition.
func fillEach(ctx context.Context, address, topic string, n int) error {
	cl, err := dial(ctx, address)
	if err != nil {
		return err
	}
	defer cl.close()
	for p := range n {
		f, err := produceFrame(topic, int32(p), 1, []byte("value"), 1)
		if err != nil {
			return err
		}
		if _, err := produceSerially(cl, f, nil, 1); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
	}
	return nil
}
