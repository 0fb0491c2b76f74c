package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const (
	// scrapeTimeout limits the total time of one scrape's requests.
	scrapeTimeout = 10 * time.Second
	// maxScanBytes limits how much of the log one scrape reads to distinguish records from markers.
	// The lag beyond that is estimated from offsets. Each fetch reads up to fetchBytes.
	maxScanBytes = 64 << 20
	fetchBytes   = 1 << 20
	// groupsPerRequest limits the number of groups in one request for offsets.
	groupsPerRequest = 100
)

// Special timestamps of ListOffsets.
const (
	latest   = -1
	earliest = -2
)

// groupPartition identifies a partition that a group consumes.
type groupPartition struct {
	group, topic string
	partition    int32
}

// recordCount is the number of records in the offset range [from, to) of a partition.
type recordCount struct {
	from, to int64
	records  int64
}

// lagCollector exports the number of records that each group has yet to consume. Subtracting
// offsets would overcount, because transaction markers occupy offsets that consumers never see. The
// collector therefore reads the batches between the committed offset and the high watermark. It
// caches the count, so the next scrape reads only what has been consumed or produced since.
type lagCollector struct {
	request Request
	peers   *peers // nil on a single node
	log     *slog.Logger
	lag     *prometheus.Desc
	offset  *prometheus.Desc
	members *prometheus.Desc

	shareLag *prometheus.Desc

	mu struct {
		sync.Mutex
		counts map[groupPartition]recordCount
	}
}

func newLagCollector(request Request, logger *slog.Logger) *lagCollector {
	c := &lagCollector{request: request, log: logger}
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
	c.mu.counts = map[groupPartition]recordCount{}
	return c
}

// Describe implements prometheus.Collector.
func (c *lagCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.lag
	ch <- c.offset
	ch <- c.members
	ch <- c.shareLag
}

// Collect implements prometheus.Collector. Concurrent calls are serialized.
func (c *lagCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.collectLocked(ctx, ch); err != nil {
		c.log.Warn("consumer group lag is incomplete", slog.Any("error", err))
	}
}

func (c *lagCollector) collectLocked(ctx context.Context, ch chan<- prometheus.Metric) error {
	groups, err := c.listGroups(ctx)
	if err != nil {
		return err
	}
	// The share groups come last, because their lag may wait for other nodes.
	return errors.Join(c.collectMembers(ctx, groups, ch),
		c.collectOffsetsLocked(ctx, slices.Concat(
			groups["classic"], groups["other"], groups["consumer"], groups["streams"]), ch),
		c.collectShareLag(ctx, groups["share"], ch))
}

func (c *lagCollector) collectOffsetsLocked(
	ctx context.Context, groups []string, ch chan<- prometheus.Metric,
) error {
	offsets, err := c.committedOffsets(ctx, groups)
	if err != nil {
		return err
	}
	shares, err := c.byLeader(ctx, offsets)
	counts := make(map[groupPartition]recordCount, len(offsets))
	for _, share := range shares {
		// Each leader has its own budget, so that a silent one does not hide the others' lag.
		s := scanner{request: share.request, budget: maxScanBytes / len(shares)}
		ctx, cancel := context.WithTimeout(ctx, scrapeTimeout/time.Duration(len(shares)))
		err = errors.Join(err, c.collectLagLocked(ctx, &s, share.offsets, counts, ch))
		cancel()
	}
	c.mu.counts = counts
	return err
}

// collectLagLocked exports the lag in the partitions of one leader, and adds them to counts.
func (c *lagCollector) collectLagLocked(
	ctx context.Context, s *scanner, offsets map[groupPartition]int64,
	counts map[groupPartition]recordCount, ch chan<- prometheus.Metric,
) error {
	starts, err := listOffsets(ctx, s.request, offsets, earliest)
	if err != nil {
		return err
	}
	ends, err := listOffsets(ctx, s.request, offsets, latest)
	if err != nil {
		return err
	}
	for p, at := range offsets {
		end, ok := ends[p.topic][p.partition]
		if !ok {
			continue // the partition was deleted or has no leader
		}
		n := c.mu.counts[p].advance(ctx, s, p, max(at, starts[p.topic][p.partition]), end)
		counts[p] = n
		lag := n.records + max(end-n.to, 0)
		labels := []string{groupLabel(p.group), p.topic, strconv.Itoa(int(p.partition))}
		ch <- prometheus.MustNewConstMetric(c.lag, prometheus.GaugeValue, float64(lag), labels...)
		ch <- prometheus.MustNewConstMetric(c.offset, prometheus.GaugeValue, float64(at), labels...)
	}
	return s.err
}

// groupLabel returns a group id as a label value, which must be UTF-8. Other ids are quoted, since
// replacement characters could give two groups the same label.
func groupLabel(id string) string {
	if utf8.ValidString(id) {
		return id
	}
	return strconv.Quote(id)
}

// committedOffsets returns the committed offsets of the groups.
func (c *lagCollector) committedOffsets(
	ctx context.Context, groups []string,
) (map[groupPartition]int64, error) {
	at := map[groupPartition]int64{}
	for len(groups) > 0 {
		n := min(len(groups), groupsPerRequest)
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = 8
		for _, g := range groups[:n] {
			row := kmsg.NewOffsetFetchRequestGroup()
			row.Group = g
			req.Groups = append(req.Groups, row)
		}
		groups = groups[n:]
		resp, err := roundTrip[*kmsg.OffsetFetchResponse](ctx, c.request, req)
		if err != nil {
			return nil, err
		}
		for _, g := range resp.Groups {
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					if p.ErrorCode == 0 && p.Offset >= 0 {
						at[groupPartition{g.Group, t.Topic, p.Partition}] = p.Offset
					}
				}
			}
		}
	}
	return at, nil
}

// listOffsets returns the earliest or latest offset of each partition in offsets. It omits
// partitions that return an error.
func listOffsets(
	ctx context.Context, request Request, offsets map[groupPartition]int64, timestamp int64,
) (map[string]map[int32]int64, error) {
	wanted := map[string]map[int32]bool{}
	for p := range offsets {
		if wanted[p.topic] == nil {
			wanted[p.topic] = map[int32]bool{}
		}
		wanted[p.topic][p.partition] = true
	}
	if len(wanted) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 6, -1
	for topic, partitions := range wanted {
		row := kmsg.NewListOffsetsRequestTopic()
		row.Topic = topic
		for index := range maps.Keys(partitions) {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = index, timestamp
			row.Partitions = append(row.Partitions, p)
		}
		req.Topics = append(req.Topics, row)
	}
	resp, err := roundTrip[*kmsg.ListOffsetsResponse](ctx, request, req)
	if err != nil {
		return nil, err
	}
	found := map[string]map[int32]int64{}
	for _, t := range resp.Topics {
		found[t.Topic] = map[int32]int64{}
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				found[t.Topic][p.Partition] = p.Offset
			}
		}
	}
	return found, nil
}

// advance moves the cached count n to the range [at, end). The result stops short of end if the
// scanner's budget runs out.
func (n recordCount) advance(
	ctx context.Context, s *scanner, p groupPartition, at, end int64,
) recordCount {
	if at >= end {
		return recordCount{from: at, to: end}
	}
	if at < n.from || at > n.to || end < n.to {
		n = recordCount{from: at, to: at}
	}
	consumed := s.count(ctx, p.topic, p.partition, n.from, at)
	if consumed.to < at {
		n = recordCount{from: at, to: at}
	} else {
		n.from, n.records = at, n.records-consumed.records
	}
	produced := s.count(ctx, p.topic, p.partition, n.to, end)
	return recordCount{n.from, produced.to, n.records + produced.records}
}

// scanner counts records by reading batches, within a budget.
type scanner struct {
	request Request
	budget  int   // bytes left
	err     error // the first fetch error; it stops further reads
}

// count counts the records in [from, to) until the budget runs out. The result has the range that
// was actually counted.
func (s *scanner) count(
	ctx context.Context, topic string, partition int32, from, to int64,
) recordCount {
	n := recordCount{from: from, to: from}
	for n.to < to && s.budget > 0 && s.err == nil {
		batches, err := s.fetch(ctx, topic, partition, n.to)
		if err != nil {
			s.err = fmt.Errorf("%s-%d at %d: %w", topic, partition, n.to, err)
			break
		}
		s.budget -= max(len(batches), 1)
		next := n.add(batches, to)
		if next == n.to {
			break // the records were deleted or are not readable yet
		}
		n.to = next
	}
	n.to = min(n.to, to)
	return n
}

// add counts the records of complete batches within [n.to, to) and returns the offset after the
// last batch.
func (n *recordCount) add(batches []byte, to int64) (next int64) {
	next = n.to
	for {
		b, rest, err := protocol.SplitBatch(batches)
		if err != nil {
			return next // end of data, or a truncated batch
		}
		batches = rest
		h := b.Header()
		first, last := max(h.BaseOffset, n.to), min(h.LastOffset(), to-1)
		if first <= last && !h.Control() {
			n.records += min(int64(h.NumRecords), last-first+1)
		}
		next = max(next, h.LastOffset()+1)
	}
}

// fetch returns the batches that start with the one containing offset from.
func (s *scanner) fetch(
	ctx context.Context, topic string, partition int32, from int64,
) ([]byte, error) {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxBytes, req.SessionEpoch = 11, -1, fetchBytes, -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic = topic
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, from, fetchBytes
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	resp, err := roundTrip[*kmsg.FetchResponse](ctx, s.request, req)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, fmt.Errorf("fetch of one partition returned %d topics", len(resp.Topics))
	}
	row := resp.Topics[0].Partitions[0]
	if row.ErrorCode == kerr.OffsetOutOfRange.Code {
		return nil, nil
	}
	return row.RecordBatches, kerr.ErrorForCode(row.ErrorCode)
}
