package topologytest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"oncelog/topology"
)

var (
	delays = topology.Topic[int]("delays")
	alarms = topology.Topic[string]("alarms")
)

// alarmClock sets the timer of each key to its value in seconds from now. 0 cancels it.
func alarmClock(c topology.Clock, fire func(intTx, string) error) func() *topology.Topology {
	return func() *topology.Topology {
		t := topology.New("app", topology.Options{Idle: time.Minute})
		topology.Stage(t, "alarm", delays, topology.Whole,
			func(tx intTx, b topology.Batch[int]) error {
				for _, r := range b.Records {
					at := map[topology.Clock]time.Time{topology.EventTime: r.Time,
						topology.WallTime: tx.Now}[c]
					switch {
					case r.Tombstone:
						tx.Delete(r.Key)
					case r.Value == 0:
						tx.SetTimer(r.Key, time.Time{})
					default:
						tx.SetTimer(r.Key, at.Add(time.Duration(r.Value)*time.Second))
					}
				}
				return nil
			})
		topology.OnTimer(t, "alarm", c, fire)
		return t
	}
}

func ring(tx intTx, key string) error {
	if !tx.Timer(key).IsZero() {
		return errors.New("the timer is still set")
	}
	alarms.Send(tx, "", fmt.Sprint(key, tx.Due.Second()))
	return nil
}

func rung(d *Driver) string {
	var all []string
	for _, r := range Records(d, alarms) {
		all = append(all, r.Value)
	}
	return strings.Join(all, " ")
}

func TestWallTimersFireOnceAndInOrder(t *testing.T) {
	Run(t, alarmClock(topology.WallTime, ring), func(d *Driver) {
		d.CreateTopic(delays, 1)
		for i, key := range "abcde" {
			d.Send(delays, string(key), 10-i)
		}
		d.Send(delays, "b", 0)
		d.Send(delays, "c", nil)
		d.Send(delays, "d", 20)
		d.Advance(6*time.Second - time.Millisecond)
		equal(t, rung(d), "")
		d.Advance(time.Millisecond)
		equal(t, rung(d), "e6")
		d.Advance(time.Hour)
		equal(t, rung(d), "e6 a10 d20")
		equal(t, Table[int](d, "alarm"), map[string]int{})
	})
}

func TestEventTimersFollowTheRecordsAndThenTheClock(t *testing.T) {
	Run(t, alarmClock(topology.EventTime, ring), func(d *Driver) {
		d.CreateTopic(delays, 1)
		d.SendAt(delays, "a", 5, time.Unix(1, 0))
		d.SendAt(delays, "b", 5, time.Unix(5, 0))
		d.Advance(time.Minute - time.Millisecond)
		equal(t, rung(d), "")
		d.SendAt(delays, "c", 5, time.Unix(6, 0))
		d.Advance(time.Minute + 3*time.Second)
		equal(t, rung(d), "a6")
		d.Advance(time.Second)
		equal(t, rung(d), "a6 b10")
	})
}

func TestTimerMayRepeatItself(t *testing.T) {
	tick := func(tx intTx, key string) error {
		tx.Put(key, tx.Get(key)+1)
		tx.SetTimer(key, tx.Due.Add(time.Second))
		return nil
	}
	Run(t, alarmClock(topology.WallTime, tick), func(d *Driver) {
		d.Send(delays, "a", 1)
		d.Advance(2500 * time.Second)
		equal(t, Table[int](d, "alarm"), map[string]int{"a": 2500})
	})
}

func TestTimerThatCannotSucceedStopsTheLane(t *testing.T) {
	for want, fire := range map[string]func(intTx, string) error{
		`key "a": its function has set it again`: func(tx intTx, key string) error {
			tx.SetTimer(key, tx.Due)
			return nil
		},
		`its function failed 5 times: key "a": no`: func(tx intTx, key string) error {
			alarms.Send(tx, "", key)
			return errors.New("no")
		},
		"Run would retry forever": func(intTx, string) error { return topology.ErrRetry },
	} {
		RunSeed(t, 1, alarmClock(topology.WallTime, fire), func(d *Driver) {
			d.Send(delays, "a", -1)
			if err := d.TryDrain(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			equal(t, rung(d), "")
		})
	}
}

func TestMistakesWithTimeAreNamed(t *testing.T) {
	pass := func(t *topology.Topology, name string, from, to topology.Stream[int]) {
		topology.Stage(t, name, from, topology.Whole, func(tx intTx, b topology.Batch[int]) error {
			to.SendRecord(tx, b.Records[0])
			return nil
		})
	}
	for want, define := range map[string]func(*topology.Topology){
		"call SendsTo": func(t *topology.Topology) {
			middle := topology.Between[int](t, "middle", 1)
			pass(t, "first", delays, middle)
			pass(t, "second", middle, output)
			topology.OnTimer(t, "second", topology.EventTime, ring)
		},
		"call OnTimer": func(t *topology.Topology) {
			topology.Stage(t, "first", delays, topology.Whole,
				func(tx intTx, _ topology.Batch[int]) error {
					tx.SetTimer("a", tx.Now)
					return nil
				})
		},
		`no stage "second"`: func(t *topology.Topology) { t.StartAtEnd("second") },
		"the same Tx": func(t *topology.Topology) {
			pass(t, "first", delays, output)
			topology.OnTimer(t, "first", topology.WallTime,
				func(*topology.Tx[string], string) error { return nil })
		},
		"must be an Outside stage": func(t *topology.Topology) {
			pass(t, "first", delays, output)
			t.LastBatch("first", func(context.Context, int32) (int64, error) { return 0, nil })
		},
	} {
		top := topology.New("app", topology.Options{})
		define(top)
		_, err := top.Plan()
		if err == nil {
			RunSeed(t, 1, func() *topology.Topology { return top }, func(d *Driver) {
				d.Send(delays, "a", 1)
				err = d.TryDrain()
			})
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// The stage sends each record to itself once more, so it must not wait for its own watermark.
func TestWatermarkPassesACycle(t *testing.T) {
	Run(t, func() *topology.Topology {
		t := topology.New("app", topology.Options{})
		loop := topology.Between[int](t, "loop", 2)
		for name, from := range map[string]topology.Stream[int]{"enter": delays, "alarm": loop} {
			topology.Stage(t, name, from, topology.Whole,
				func(tx intTx, b topology.Batch[int]) error {
					for _, r := range b.Records {
						if r.Value > 0 {
							loop.SendAt(tx, r.Key, r.Value-1, r.Time)
						} else {
							tx.SetTimer(r.Key, r.Time.Add(time.Second))
						}
					}
					return nil
				})
			t.SendsTo(name, loop)
		}
		topology.OnTimer(t, "alarm", topology.EventTime, ring)
		return t
	}, func(d *Driver) {
		d.SendAt(delays, "a", 3, time.Unix(1, 0))
		d.Advance(time.Minute)
		equal(t, rung(d), "a2")
	})
}
