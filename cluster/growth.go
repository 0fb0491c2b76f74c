package cluster

import "github.com/twmb/franz-go/pkg/kerr"

// Metered creates and deletes partitions within a client's controller_mutation_rate.
type Metered struct {
	c    *Controller
	take func(partitions int) error
}

// Metered returns a view of c that calls take before each valid change to a topic, with the number
// of partitions to create or delete. An error rejects that change. take must not block, and may
// still be called after the request has timed out.
func (c *Controller) Metered(take func(partitions int) error) Metered { return Metered{c, take} }

func (d *decider) takeMutations(partitions int) error {
	if d.mutations == nil {
		return nil
	}
	return d.mutations(partitions)
}

// growth tracks the size of the cluster while one request is decided.
type growth struct {
	d                         *decider
	topics, maxTopics         int64
	partitions, maxPartitions int64
}

func (d *decider) newGrowth() *growth {
	cfg := d.broker()
	return &growth{
		d: d, topics: int64(d.im.NumTopics()), maxTopics: cfg.Int("max.topics"),
		partitions: int64(d.im.NumPartitions()), maxPartitions: cfg.Int("max.partitions"),
	}
}

// addTopic admits a new topic. Internal topics are exempt from the limits, so that groups and
// transactions work in a full cluster.
func (g *growth) addTopic(name string, partitions int) (err error) {
	switch {
	case IsInternal(name):
		err = g.take(partitions)
	case g.topics >= g.maxTopics:
		err = reject(kerr.PolicyViolation, "The cluster would have %d topics; max.topics is %d.",
			g.topics+1, g.maxTopics)
	default:
		err = g.addPartitions(partitions)
	}
	if err == nil {
		g.topics++
	}
	return err
}

// addPartitions admits new partitions.
func (g *growth) addPartitions(n int) error {
	if total := g.partitions + int64(n); total > g.maxPartitions {
		return reject(kerr.PolicyViolation,
			"The cluster would have %d partitions; max.partitions is %d.", total, g.maxPartitions)
	}
	return g.take(n)
}

func (g *growth) take(partitions int) error {
	err := g.d.takeMutations(partitions)
	if err == nil {
		g.partitions += int64(partitions)
	}
	return err
}
