package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"oncelog/topology/internal/kafka"
	"oncelog/topology/internal/lane"
)

var (
	logConfig    = map[string]string{"cleanup.policy": "compact", "segment.bytes": "67108864"}
	streamConfig = map[string]string{
		"cleanup.policy": "delete", "message.timestamp.type": "CreateTime",
	}
	deadLetterConfig = map[string]string{
		"cleanup.policy": "delete", "max.message.bytes": strconv.Itoa(kafka.MaxDeadLetterBytes),
	}
)

// syncSetting makes the log of an Outside stage survive a power failure, as its target does.
const syncSetting = "flush.messages"

func configOfLog(s *lane.Stage) map[string]string {
	config := maps.Clone(logConfig)
	if s.Outside {
		config[syncSetting] = "1"
	}
	return config
}

// futureSetting bounds how far timestamps may be ahead. Kafka has it since 3.6.
const futureSetting = "message.timestamp.after.max.ms"

// createStream lets a stream with declared writers take any time that their inputs have taken.
func (k *topicManager) createStream(ctx context.Context, name string, partitions int32) error {
	if k.plan.Writers(name) != nil && k.plan.Bundled[name] == 0 {
		config := maps.Clone(streamConfig)
		config[futureSetting] = strconv.FormatInt(math.MaxInt64, 10)
		err := kafka.Create(ctx, k.client, name, partitions, config)
		if !errors.Is(err, kerr.InvalidConfig) {
			return err
		}
	}
	return kafka.Create(ctx, k.client, name, partitions, streamConfig)
}

// topicManager creates a topology's topics and detects changes that its lanes cannot follow.
type topicManager struct {
	plan   *lane.Plan
	client *kgo.Client
	logger *slog.Logger
	known  map[string]kafka.Topic // as of the last successful sync
}

// sync checks all topics once, and reports whether any changed since the last call.
func (k *topicManager) sync(ctx context.Context) (changed bool, err error) {
	names := slices.Collect(maps.Keys(k.plan.Streams))
	for _, s := range k.plan.Stages {
		names = append(names, s.Input, s.Log, cmp.Or(s.DeadLetterTopic, s.Log))
	}
	slices.Sort(names)
	topics, err := kafka.Describe(ctx, k.client, slices.Compact(names)...)
	if err != nil {
		return false, err
	}
	for _, s := range k.plan.Stages {
		if err := cmp.Or(k.checkIdentity(topics, s.Input),
			k.checkIdentity(topics, s.Log)); err != nil {
			return false, fmt.Errorf("stage %s: %w", s.Name, err)
		}
	}
	for _, s := range k.plan.Stages {
		err := cmp.Or(checkNewInput(k.plan, topics, s), checkNewWriter(k.plan, topics, s))
		if err != nil {
			return false, fmt.Errorf("stage %s: %w", s.Name, err)
		}
	}
	if err := k.createAll(ctx, topics); err != nil {
		return false, err
	}
	changed = !maps.Equal(topics, k.known)
	k.known = topics
	return changed, nil
}

func (k *topicManager) checkIdentity(topics map[string]kafka.Topic, name string) error {
	switch was, is := k.known[name], topics[name]; {
	case was.Partitions > 0 && is.Partitions == 0:
		// Not fatal, because a broker's metadata may lag.
		return fmt.Errorf("topic %s no longer exists", name)
	case was.ID != "" && was.ID != is.ID:
		return recreated(name)
	}
	return nil
}

func recreated(topic string) error {
	return lane.Fatalf("topic %s was deleted and created again; if it was restored, start the "+
		"program again; %s", topic, lane.RenameAdvice)
}

// checkLog rejects a lane log that another client has created with the broker's defaults.
func (k *topicManager) checkLog(ctx context.Context, s *lane.Stage) error {
	settings, err := kafka.Settings(ctx, k.client, s.Log, "cleanup.policy", syncSetting)
	if policy := settings["cleanup.policy"]; strings.Contains(policy, "delete") {
		return lane.Fatalf("topic %s has cleanup.policy=%s, so retention would remove the stage's "+
			"state; set cleanup.policy=compact", s.Log, policy)
	}
	if err != nil || !s.Outside || settings[syncSetting] == "1" {
		return err
	}
	if err := kafka.Set(ctx, k.client, s.Log, syncSetting, "1"); err != nil {
		k.logger.Warn("a power failure of the broker may take batch ids back; set "+
			syncSetting+"=1 on the topic", "topic", s.Log, "error", err)
	}
	return nil
}

func (k *topicManager) createAll(ctx context.Context, topics map[string]kafka.Topic) error {
	create := func(name string, partitions int32, config map[string]string) error {
		if name == "" || topics[name].Partitions > 0 {
			return nil
		}
		topics[name] = kafka.Topic{Partitions: partitions}
		return kafka.Create(ctx, k.client, name, partitions, config)
	}
	for name, want := range k.plan.Streams {
		if topics[name].Partitions == 0 {
			topics[name] = kafka.Topic{Partitions: want}
			if err := k.createStream(ctx, name, want); err != nil {
				return err
			}
		}
		if have := topics[name].Partitions; have != want {
			return lane.Fatalf("topic %s has %d partitions, but Between asks for %d; to "+
				"repartition, give the stream and the stages that read it new names",
				name, have, want)
		}
	}
	for _, s := range k.plan.Stages {
		if err := create(s.DeadLetterTopic, 1, deadLetterConfig); err != nil {
			return err
		}
	}
	for _, s := range k.plan.Stages {
		var err error
		switch input, log := topics[s.Input].Partitions, topics[s.Log].Partitions; {
		case input == 0:
			err = fmt.Errorf("input topic %s does not exist; create it", s.Input)
		case log == 0:
			err = create(s.Log, input, configOfLog(s))
		case input > log && s.Stateless:
			err = kafka.Grow(ctx, k.client, s.Log, input)
		case input != log:
			err = lane.Fatalf("input topic %s has %d partitions, but the table %s has %d, so "+
				"keys have moved; give the stage a new name, and put a Between stream in "+
				"front of it", s.Input, input, s.Log, log)
		case k.known[s.Log].ID == "":
			err = k.checkLog(ctx, s)
		}
		if err != nil {
			return fmt.Errorf("stage %s: %w", s.Name, err)
		}
	}
	return nil
}
