package groupcoordinator

import (
	"context"
	"maps"
	"slices"
	"time"

	"oncelog/config"
	"oncelog/coordinator"
)

const (
	// regexPauseMillis is the shortest time between two lookups of one expression, as in Kafka.
	regexPauseMillis = 10000
	// regexTimeLimit ends a lookup, so that a costly expression cannot keep others waiting.
	regexTimeLimit = 5 * time.Second
)

// regexLookup is the last attempt to find the topics of an expression.
type regexLookup struct {
	running bool
	ended   int64 // on the machine's clock
	version int64 // of its view, or -1 unless the stored topics are its result
}

// lookUpRegex returns the effect that resolves a member's expression, if that is due. visible
// reports whether the member may describe a topic; nil allows all.
func (g *consumerGroup) lookUpRegex(
	now time.Time, v View, regex string, visible func(string) bool,
) []any {
	if regex == "" {
		return nil
	}
	if last := g.lookups[regex]; last != nil {
		age := g.env.timers.clock.Millis(now) - last.ended
		if last.running || age < regexPauseMillis || last.version == v.Version() &&
			age < int64(v.Config(g.id).Consumer.RegexRefreshMs) {
			return nil
		}
	}
	lookup := &regexLookup{running: true, version: -1}
	g.lookups[regex] = lookup
	run := func(ctx context.Context) func(*Machine, time.Time) coordinator.Output {
		topics, err := matchTopics(ctx, v, regex, visible)
		return func(_ *Machine, now time.Time) coordinator.Output {
			if current, _ := findModern[*consumerGroup](g.groups, g.id); current != g ||
				g.lookups[regex] != lookup {
				return coordinator.Output{} // the expression is no longer used
			}
			lookup.running = false
			lookup.ended = g.env.timers.clock.Millis(now)
			if err != nil {
				g.warnUnresolved(regex, err)
				return coordinator.Output{}
			}
			return g.storeRegex(regex, lookup, resolvedRegex{topics, v.Version(), millis(now)})
		}
	}
	return []any{computation(run)}
}

// matchTopics returns the sorted names of the visible topics that match regex.
func matchTopics(
	ctx context.Context, v View, regex string, visible func(string) bool,
) (names []string, err error) {
	pattern, err := config.CompilePattern(regex)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, regexTimeLimit)
	defer cancel()
	for t := range v.Topics() {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if pattern.Match(t.Name) && (visible == nil || visible(t.Name)) {
			names = append(names, t.Name)
		}
	}
	return names, nil
}

// storeRegex stores the result of a lookup, unless it is known. Other topics raise the group epoch.
func (g *consumerGroup) storeRegex(
	regex string, lookup *regexLookup, result resolvedRegex,
) (out coordinator.Output) {
	lookup.version = result.version
	old, known := g.resolved[regex]
	same := slices.Equal(old.topics, result.topics)
	if known && same {
		return out
	}
	out.Batch.Records = []coordinator.KeyValue{g.regexRecord(regex, result)}
	if !same {
		resolved := maps.Clone(g.resolved)
		resolved[regex] = result
		out.Batch.Records = append(out.Batch.Records,
			g.bumpRecord(g.env.view(), topicsOf(g.names, g.regexes, resolved)))
	}
	out.Failed = func(err error) []coordinator.Reply {
		lookup.version = -1
		g.warnUnresolved(regex, err)
		return nil
	}
	return out
}

func (g *consumerGroup) warnUnresolved(regex string, err error) {
	g.env.log.Warn("group cannot resolve a regular expression; its topics stay as they are",
		"group", g.id, "regex", regex[:min(len(regex), 200)], "error", err)
}
