package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/config"
	"oncelog/internal/admin/apply"
	"oncelog/internal/prose"
	"oncelog/internal/setting"
	"oncelog/protocol"
	"oncelog/survey"
)

func topicCreateCommand() command {
	return command{
		name:    "topic create",
		usage:   "NAME [KEY=VALUE...] [flags]",
		summary: "create a topic",
		details: unitDetails + `

Examples:
    oncelog topic create orders -p 6 retention.ms=7d
    oncelog topic create prices -r 3 cleanup.policy=compact --if-not-exists`,
		setup: setupTopicCreate,
	}
}

func setupTopicCreate(p *process, fs *flag.FlagSet) func([]string) int {
	t := target{changes: true}
	t.define(fs)
	partitions := countFlag(fs, 31, "partitions", "`N` partitions; default: the broker's")
	alias(fs, "p", "partitions")
	replicas := countFlag(fs, 15, "replication-factor",
		"`N` replicas of each partition; default: the broker's")
	alias(fs, "r", "replication-factor")
	mayExist := fs.Bool("if-not-exists", false, "leave an existing topic as it is, and succeed")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) == 0 || strings.Contains(args[0], "=") {
			return p.usageError("expected the name of a topic, and then its settings")
		}
		name := args[0]
		settings, err := parseTopicSettings(args[1:])
		err = errors.Join(err, checkNodeFlags(t.configFlags))
		if err != nil {
			return p.usageError("%v", err)
		}
		if protocol.CheckTopicName(name) != nil {
			return p.usageError("%.300q: a name has 1 to 249 ASCII letters, digits and . _ -", name)
		}
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) error {
			err := survey.CreateTopic(ctx, c, name, int32(*partitions), int16(*replicas), settings)
			exists := errors.Is(err, kerr.TopicAlreadyExists)
			if exists && !*mayExist {
				return fmt.Errorf("the topic %s exists: change it with \"oncelog topic set\", "+
					"or add --if-not-exists", name)
			}
			if err != nil && !exists {
				return explainSettings(err, settings)
			}
			if exists {
				settings = map[string]string{}
			}
			survey.AwaitTopic(ctx, c, name, 1)
			result := createResult{Name: name, Created: !exists, Settings: settings}
			// FindTopic needs another right.
			if topic, err := survey.FindTopic(ctx, c, name); err == nil {
				result.Partitions = topic.Partitions
				result.Replicas = topic.Replicas
			}
			return p.show(*asJSON, result, result.print)
		})
	}
}

// explainSettings adds a suggestion to the refusal of a mistyped setting. The broker decides
// first, because it may have settings that this release lacks.
func explainSettings(err error, settings map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		_, known := config.TopicDef(key)
		if !known && errors.Is(err, kerr.InvalidConfig) && strings.HasSuffix(err.Error(), " "+key) {
			return setting.UnknownOfTopic(key)
		}
	}
	return err
}

type createResult struct {
	Name       string            `json:"name"`
	Created    bool              `json:"created"`
	Partitions int               `json:"partitions,omitzero"`
	Replicas   int               `json:"replicas,omitzero"`
	Settings   map[string]string `json:"settings"` // the settings that the command has set
}

func (r createResult) print(w io.Writer) {
	shape := ""
	if r.Partitions > 0 {
		shape = fmt.Sprintf(" with %s and %s",
			prose.Count(r.Partitions, "partition"), prose.Count(r.Replicas, "replica"))
	}
	if !r.Created {
		printLine(w, "The topic %s exists%s. Nothing has changed.", r.Name, shape)
		return
	}
	printLine(w, "Created the topic %s%s.", r.Name, shape)
	for _, key := range slices.Sorted(maps.Keys(r.Settings)) {
		printLine(w, "    %s=%s", key, setting.Text(key, r.Settings[key]))
	}
}

// findChangeable returns a topic with its size. It refuses the topics of the coordinators.
func findChangeable(ctx context.Context, c survey.Cluster, name string) (survey.Topic, error) {
	t, err := survey.FindTopic(ctx, c, name)
	if err != nil {
		return t, err
	}
	if t.Internal {
		return t, fmt.Errorf("%s holds the broker's own state, and this command would damage it",
			t.Name)
	}
	topics := []survey.Topic{t}
	survey.MeasureTopics(ctx, c, topics)
	return topics[0], nil
}

func topicSetCommand() command {
	return command{
		name:    "topic set",
		usage:   "NAME [KEY=VALUE...] [flags]",
		summary: "change or reset the settings of a topic",
		details: `All settings change, or none. On a terminal it asks before a shorter retention
or a wider cleanup.policy, which may delete records.

` + unitDetails + `

Examples:
    oncelog topic set orders retention.ms=30d retention.bytes=10GB
    oncelog topic set orders --reset retention.bytes`,
		setup: setupTopicSet,
	}
}

func setupTopicSet(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	var resets []string
	t.defineDestructive(fs)
	listFlag(fs, &resets, "reset", "return `KEY` to the broker's default")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if err := checkNodeFlags(t.configFlags); err != nil {
			return p.usageError("%v", err)
		}
		if len(args) == 0 || len(args)+len(resets) < 2 {
			return p.usageError("expected the name of a topic, and KEY=VALUE or --reset KEY")
		}
		settings, err := parseTopicSettings(args[1:])
		if err != nil {
			return p.usageError("%v", err)
		}
		values := map[string]*string{}
		for key, value := range settings {
			values[key] = &value
		}
		for _, key := range resets {
			if values[key] != nil {
				return p.usageError("%.100s is both set and reset", key)
			}
			values[key] = nil
		}
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) error {
			result, err := planSettings(ctx, c, args[0], values)
			i := slices.IndexFunc(result.Changes, settingChange.mayDelete)
			if err == nil && i >= 0 {
				err = t.confirm(p, "%s: %s. This may delete records. Continue?",
					args[0], result.Changes[i])
			}
			if err != nil {
				return err
			}
			if err := survey.SetTopicSettings(ctx, c, args[0], values); err != nil {
				return err
			}
			return p.show(*asJSON, result, func(w io.Writer) {
				for _, change := range result.Changes {
					printLine(w, "%s: %s.", args[0], change)
				}
			})
		})
	}
}

type setResult struct {
	Name    string          `json:"name"`
	Changes []settingChange `json:"changes"`
}

type settingChange struct {
	Key  string  `json:"key"`
	From string  `json:"from"`
	To   *string `json:"to"` // nil for the broker's default

	own      bool // the topic had its own value
	isUnsure bool // a node may have a default that keeps more
}

func planSettings(
	ctx context.Context, c survey.Cluster, name string, values map[string]*string,
) (setResult, error) {
	result := setResult{Name: name}
	if _, err := survey.FindTopic(ctx, c, name); err != nil {
		return result, err
	}
	old, err := survey.TopicSettings(ctx, c, name)
	if err != nil {
		return result, err
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		change := settingChange{Key: key, To: values[key]}
		i := slices.IndexFunc(old, func(s survey.Setting) bool { return s.Name == key })
		if i >= 0 {
			change.From = old[i].Value
			change.own = old[i].Source == survey.SetOnTopic
		} else if _, known := config.TopicDef(key); !known { // a broker does not list every key
			return result, setting.UnknownOfTopic(key)
		}
		if i >= 0 && !change.own && change.To != nil && slices.Contains(setting.Cleanup, key) {
			if err := change.compareWithEachNode(ctx, c, name); err != nil {
				return result, err
			}
		}
		result.Changes = append(result.Changes, change)
	}
	return result, nil
}

// compareWithEachNode judges a topic's first own value by the defaults of all nodes.
func (c *settingChange) compareWithEachNode(
	ctx context.Context, cl survey.Cluster, topic string,
) error {
	meta, err := survey.Metadata(ctx, cl, []string{topic})
	if err != nil {
		return err
	}
	defaults, err := apply.Inherited(ctx, cl, topic, []string{c.Key})
	for _, t := range meta.Topics {
		longer, silent := defaults[c.Key].Replaced(c.Key, *c.To, apply.Holders(t))
		c.From = *cmp.Or(longer, &c.From)
		c.isUnsure = silent != nil
	}
	return err
}

func (c settingChange) String() string {
	from := setting.Text(c.Key, c.From)
	switch {
	case c.To == nil && c.own:
		return fmt.Sprintf("%s changes from %s to the broker's default", c.Key, from)
	case c.To == nil || *c.To == c.From:
		return fmt.Sprintf("%s stays %s", c.Key, from)
	case c.From == "":
		return fmt.Sprintf("%s changes to %s", c.Key, setting.Text(c.Key, *c.To))
	}
	return fmt.Sprintf("%s changes from %s to %s", c.Key, from, setting.Text(c.Key, *c.To))
}

func (c settingChange) mayDelete() bool {
	return c.isUnsure || (c.To != nil || c.own) && setting.MayDelete(c.Key, c.From, c.To)
}

func topicGrowCommand() command {
	return command{
		name:    "topic grow",
		usage:   "NAME -p N [flags]",
		summary: "add partitions to a topic",
		details: `This cannot be undone. New records of a key may go to another partition than its
old ones, so consumers may see them out of order.

Example:
    oncelog topic grow orders -p 12`,
		setup: setupTopicGrow,
	}
}

func setupTopicGrow(p *process, fs *flag.FlagSet) func([]string) int {
	var t target
	t.defineDestructive(fs)
	total := countFlag(fs, 31, "partitions", "the new total of `N` partitions")
	alias(fs, "p", "partitions")
	asJSON := jsonFlag(fs)
	return func(args []string) int {
		if len(args) != 1 || *total < 0 {
			return p.usageError("expected the name of one topic, and its new total as -p N")
		}
		return t.onCluster(p, func(ctx context.Context, c survey.Cluster) error {
			topic, err := findChangeable(ctx, c, args[0])
			if err != nil {
				return err
			}
			if *total < topic.Partitions {
				return fmt.Errorf("%s has %d partitions, and a topic cannot shrink",
					topic.Name, topic.Partitions)
			}
			verb := "already has"
			if *total > topic.Partitions {
				err := t.confirm(p, "Grow %s from %d to %d partitions? Keys will move, and it "+
					"cannot shrink again.", topic.Name, topic.Partitions, *total)
				if err != nil {
					return err
				}
				if err := survey.GrowTopic(ctx, c, topic.Name, int32(*total)); err != nil {
					return err
				}
				survey.AwaitTopic(ctx, c, topic.Name, *total)
				verb = "now has"
			}
			result := map[string]any{"name": topic.Name, "from": topic.Partitions, "to": *total}
			return p.show(*asJSON, result, func(w io.Writer) {
				printLine(w, "The topic %s %s %s.", topic.Name, verb,
					prose.Count(*total, "partition"))
			})
		})
	}
}
