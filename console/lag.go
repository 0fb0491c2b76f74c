package console

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/internal/prose"
	"oncelog/survey"
)

// scrapeTimeout limits the total time of one scrape's requests.
const scrapeTimeout = 10 * time.Second

// lagCollector exports the members, offsets and lag of the groups that this node coordinates.
type lagCollector struct {
	cluster survey.Cluster // whose AnyNode is this node
	counter *survey.Counter
	log     *slog.Logger

	lag, offset, members, shareLag *prometheus.Desc
}

func newLagCollector(o Options, counter *survey.Counter, logger *slog.Logger) *lagCollector {
	c := &lagCollector{counter: counter.Thorough(), log: logger}
	c.cluster = survey.Local(o.NodeID, o.Request, o.RequestAt)
	partition := []string{"group", "topic", "partition"}
	c.lag = prometheus.NewDesc("oncelog_consumer_group_lag_messages",
		"Retained records between the group's committed offset and the high watermark. "+
			"Transaction markers are not counted.", partition, nil)
	c.offset = prometheus.NewDesc("oncelog_consumer_group_offset", "The group's committed offset.",
		partition, nil)
	c.members = prometheus.NewDesc("oncelog_consumer_group_members", "Members of the group.",
		[]string{"group", "state"}, nil)
	c.shareLag = prometheus.NewDesc("oncelog_share_group_lag_messages",
		"Records that the share group has neither accepted nor given up on. "+
			"Transaction markers count until a member has fetched past them.", partition, nil)
	return c
}

// Describe implements prometheus.Collector.
func (c *lagCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.lag
	ch <- c.offset
	ch <- c.members
	ch <- c.shareLag
}

// Collect implements prometheus.Collector.
func (c *lagCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	groups, err := survey.GroupsAt(ctx, c.cluster, survey.AnyNode)
	if errors.Is(err, kerr.CoordinatorLoadInProgress) {
		err = nil // the other groups appear in a later scrape
	}
	err = cmp.Or(err, survey.DescribeGroups(ctx, c.cluster, groups, c.counter))
	for _, g := range groups {
		c.export(g, ch)
		err = cmp.Or(err, g.Unanswered())
	}
	if err != nil {
		c.log.Warn("consumer group lag is incomplete", slog.Any("error", err))
	}
}

func (c *lagCollector) export(g survey.Group, ch chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(value), labels...)
	}
	id := prose.Label(g.ID)
	if g.Members != nil && cmp.Or(g.ProtocolType, "consumer") == "consumer" {
		gauge(c.members, int64(len(g.Members)), id, g.State)
	}
	for _, p := range g.Partitions {
		index := strconv.Itoa(int(p.Partition))
		switch {
		case p.Unfinished() >= 0:
			gauge(c.shareLag, p.Unfinished(), id, p.Topic, index)
		case g.Type != survey.ShareGroup && p.HasLag():
			gauge(c.lag, p.Lag.Records, id, p.Topic, index)
			gauge(c.offset, p.Offset, id, p.Topic, index)
		}
	}
}
