package main

import (
	"errors"
	"flag"
	"fmt"
	"strconv"
	"time"

	"oncelog/internal/units"
	"oncelog/survey"
)

// timeDetails explains the times of all commands.
const timeDetails = `A time is an age such as 10m or 7d, or a date such as 2027-01-08T09:13:30Z or
"2027-01-08 10:13 +01:00". It needs a zone unless local time is UTC.`

// durationVar is like flag.DurationVar, and also takes days and weeks.
func durationVar(
	fs *flag.FlagSet, d *time.Duration, name string, value time.Duration, usage string,
) {
	*d = value
	fs.Func(name, usage, func(text string) (err error) {
		*d, err = units.ParseDuration(text)
		return err
	})
}

func durationFlag(fs *flag.FlagSet, name string, value time.Duration, usage string) *time.Duration {
	d := new(time.Duration)
	durationVar(fs, d, name, value, usage)
	return d
}

// sizeVar is like flag.Int64Var, and also takes units.
func sizeVar[N int | int64](fs *flag.FlagSet, n *N, name string, value N, usage string) {
	*n = value
	fs.Func(name, usage, func(text string) error {
		size, err := strconv.ParseInt(text, 0, 64)
		if err != nil {
			size, err = units.ParseSize(text)
		}
		*n = N(size)
		return err
	})
}

func (p *process) timeVar(fs *flag.FlagSet, t *time.Time, name, usage string) {
	fs.Func(name, usage, func(text string) (err error) {
		*t, err = p.parseTime(name, text)
		return err
	})
}

// parseTime reads the value of a flag, and keeps its meaning for printTimes.
func (p *process) parseTime(flagName, text string) (time.Time, error) {
	t, err := units.ParseTime(text, time.Now().In(units.Local(p.getenv("TZ"))))
	if err == nil {
		p.times = append(p.times,
			fmt.Sprintf("--%s is %s.", flagName, units.DescribeTime(t, time.Local)))
	}
	return t, err
}

// printTimes tells the user how the times on the command line were understood. A command calls it
// once its arguments are valid, and before it acts.
func (p *process) printTimes() {
	for _, line := range p.times {
		p.notef("%s", line)
	}
	p.times = nil
}

// parsePosition reads the value of a flag that is a place in a log: an offset, a word or a time.
func (p *process) parsePosition(flagName, text string) (survey.Destination, error) {
	t, err := p.parseTime(flagName, text)
	switch {
	case err == nil:
		text = t.UTC().Format(time.RFC3339Nano)
	case !errors.Is(err, units.ErrNotTime):
		return survey.Destination{}, err
	}
	return survey.ParseDestination(text)
}
