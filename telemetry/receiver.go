package telemetry

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/cluster"
	"oncelog/config"
	"oncelog/internal/java"
	"oncelog/protocol"
)

// Limits on the state that clients can create.
const (
	maxClients   = 16384           // as in Kafka
	maxInterval  = 5 * time.Minute // the push interval, unless a subscription shortens it
	minExpiry    = time.Minute     // a silent client expires after this, or three intervals
	maxInflation = 8               // decompressed size, in multiples of telemetry.max.bytes
)

// acceptedCodecs lists the payload codecs in order of preference.
var acceptedCodecs = []int8{
	int8(protocol.CodecZstd), int8(protocol.CodecLZ4), int8(protocol.CodecGzip),
	int8(protocol.CodecSnappy),
}

// A Receiver matches clients to subscriptions and exports the metrics that they push.
type Receiver struct {
	maxBytes int
	metrics  metrics

	mu            sync.Mutex
	image         *cluster.Image // the source of subscriptions
	subscriptions []subscription
	version       int // incremented when subscriptions change
	clients       map[protocol.UUID]*client
	swept         time.Time // last scan for expired clients
	families      map[string]*family
	series        int // total of all clients
}

// A subscription is a client metrics resource.
type subscription struct {
	name     string
	metrics  []string
	interval time.Duration
	match    config.ClientMatch
}

// A client is one client instance.
type client struct {
	id         protocol.UUID
	properties map[string]string // matched against subscriptions

	version           int // the Receiver.version that the fields below derive from
	subscriptionID    int32
	prefixes          []string // metric name prefixes in Kafka's order, or only "*"
	interval          time.Duration
	lastGet, lastPush time.Time // zero if there was none
	terminating       bool
	err               *kerr.Error // result of the last push
	expires           time.Time

	series map[string]*series
}

// New returns a Receiver that accepts payloads of up to maxBytes and exports to registerer.
func New(maxBytes int, registerer prometheus.Registerer) *Receiver {
	r := &Receiver{
		maxBytes: maxBytes,
		clients:  map[protocol.UUID]*client{},
		families: map[string]*family{},
	}
	r.metrics = newMetrics(registerer, r)
	return r
}

// Enabled reports whether any subscription in im requests metrics.
func Enabled(im *cluster.Image) bool {
	for name := range im.ConfigNames(kmsg.ConfigResourceTypeClientMetrics) {
		if im.Config(kmsg.ConfigResourceTypeClientMetrics, name)["metrics"] != "" {
			return true
		}
	}
	return false
}

// refreshLocked reloads the subscriptions if they differ in im.
func (r *Receiver) refreshLocked(im *cluster.Image) {
	if im == r.image {
		return
	}
	changed := r.image == nil
	if !changed {
		delta, known := im.Since(r.image)
		changed = !known || slices.ContainsFunc(delta.Configs, func(res cluster.Resource) bool {
			return res.Kind == kmsg.ConfigResourceTypeClientMetrics
		})
	}
	r.image = im
	if !changed {
		return
	}
	r.version++
	r.subscriptions = nil
	for name := range im.ConfigNames(kmsg.ConfigResourceTypeClientMetrics) {
		r.subscriptions = append(r.subscriptions,
			readSubscription(name, im.Config(kmsg.ConfigResourceTypeClientMetrics, name)))
	}
}

// readSubscription parses a resource's configs, which the controller has validated.
func readSubscription(name string, values map[string]string) subscription {
	s := subscription{name: name, interval: maxInterval}
	millis, err := strconv.ParseInt(strings.TrimSpace(values["interval.ms"]), 10, 32)
	if err == nil {
		s.interval = time.Duration(millis) * time.Millisecond
	}
	for _, metric := range strings.Split(values["metrics"], ",") {
		metric = strings.TrimSpace(metric)
		if metric != "" {
			s.metrics = append(s.metrics, metric)
		}
	}
	s.match, err = config.ParseClientMatch(values["match"])
	if err != nil {
		// A stored pattern that does not compile here must not select every client.
		return subscription{name: name, interval: maxInterval}
	}
	return s
}

// clientLocked finds or creates a client and brings its subscription up to date.
func (r *Receiver) clientLocked(
	id protocol.UUID, properties func() map[string]string, now time.Time,
) *client {
	r.sweepLocked(now)
	c := r.clients[id]
	switch {
	case c == nil:
		if len(r.clients) >= maxClients {
			r.evictLocked()
		}
		c = &client{id: id, properties: properties(), series: map[string]*series{}}
		c.properties[config.ClientInstanceID] = id.String()
		r.clients[id] = c
		r.subscribeLocked(c)
	case c.version != r.version:
		*c = client{id: id, properties: c.properties, series: c.series}
		r.subscribeLocked(c)
	}
	c.expires = now.Add(max(minExpiry, 3*c.interval))
	return c
}

// subscribeLocked merges the subscriptions that match c.
func (r *Receiver) subscribeLocked(c *client) {
	c.version = r.version
	c.interval = maxInterval
	for _, s := range r.subscriptions {
		if s.match.Selects(c.properties) {
			c.prefixes = append(c.prefixes, s.metrics...)
			c.interval = min(c.interval, s.interval)
		}
	}
	if slices.Contains(c.prefixes, "*") {
		c.prefixes = []string{"*"}
	}
	c.prefixes = javaSet(c.prefixes)
	c.subscriptionID = subscriptionID(c.prefixes, c.interval, c.id)
}

// sweepLocked removes expired clients, unless it did so recently.
func (r *Receiver) sweepLocked(now time.Time) {
	if now.Sub(r.swept) < minExpiry/4 {
		return
	}
	r.swept = now
	for _, c := range r.clients {
		if now.After(c.expires) {
			r.removeLocked(c)
		}
	}
}

// evictLocked removes the client that would expire first.
func (r *Receiver) evictLocked() {
	var first *client
	for _, c := range r.clients {
		if first == nil || c.expires.Before(first.expires) {
			first = c
		}
	}
	r.removeLocked(first)
}

func (r *Receiver) removeLocked(c *client) {
	delete(r.clients, c.id)
	r.series -= len(c.series)
	for _, s := range c.series {
		s.family.series--
		if s.family.series == 0 {
			delete(r.families, s.family.name)
		}
	}
	clear(c.series)
}

// Subscribe returns the subscription of a client instance. A request within one push interval of
// the previous one is throttled, unless the last push was rejected for its subscription ID or
// codec. properties is called only for a new client.
func (r *Receiver) Subscribe(
	im *cluster.Image, id protocol.UUID, properties func() map[string]string, now time.Time,
) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refreshLocked(im)
	c := r.clientLocked(id, properties, now)
	last := c.lastGet
	if c.lastPush.After(last) {
		last = c.lastPush
	}
	switch {
	case last.IsZero() || now.Sub(last) >= c.interval:
		c.lastGet = now
	case c.err != kerr.UnknownSubscriptionID && c.err != kerr.UnsupportedCompressionType:
		r.metrics.throttled.Inc()
		return nil, kerr.ThrottlingQuotaExceeded
	}
	c.err = nil
	return &kmsg.GetTelemetrySubscriptionsResponse{
		ClientInstanceID:         c.id,
		SubscriptionID:           c.subscriptionID,
		AcceptedCompressionTypes: acceptedCodecs,
		PushIntervalMillis:       int32(c.interval.Milliseconds()),
		TelemetryMaxBytes:        int32(r.maxBytes),
		DeltaTemporality:         true,
		RequestedMetrics:         c.prefixes,
	}, nil
}

// Push records the subscribed metrics in req, up to the series limits. properties is called only
// for a new client.
func (r *Receiver) Push(
	im *cluster.Image, req *kmsg.PushTelemetryRequest, properties func() map[string]string,
	now time.Time,
) error {
	r.mu.Lock()
	r.refreshLocked(im)
	c := r.clientLocked(protocol.UUID(req.ClientInstanceID), properties, now)
	c.err = r.checkPushLocked(c, req, now)
	c.terminating = req.Terminating
	prefixes := c.prefixes
	rejected := c.err
	r.mu.Unlock()
	if rejected != nil {
		return rejected
	}
	points, err := r.readPush(req, prefixes)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.clients[c.id] != c {
		return nil // removed while mu was released
	}
	if err != nil {
		c.err = kerr.InvalidRecord
		r.metrics.unreadable.Inc()
		return err
	}
	r.metrics.pushes.Inc()
	for _, p := range points {
		r.recordLocked(c, p)
	}
	return nil
}

func (r *Receiver) checkPushLocked(
	c *client, req *kmsg.PushTelemetryRequest, now time.Time,
) *kerr.Error {
	if c.terminating {
		return kerr.InvalidRequest // the previous push was the final one
	}
	// Clients add jitter, so the first push after Subscribe may come at any time.
	due := c.lastGet.After(c.lastPush) || c.lastPush.IsZero() || now.Sub(c.lastPush) >= c.interval
	if due {
		c.lastPush = now
	}
	codec := protocol.Codec(req.CompressionType)
	switch {
	case !due && !req.Terminating:
		r.metrics.throttled.Inc()
		return kerr.ThrottlingQuotaExceeded
	case req.SubscriptionID != c.subscriptionID:
		r.metrics.unknownSubscriptions.Inc()
		return kerr.UnknownSubscriptionID
	case !codec.Valid():
		return kerr.UnsupportedCompressionType
	case len(req.Metrics) > r.maxBytes:
		return kerr.TelemetryTooLarge
	}
	return nil
}

// readPush returns the subscribed points of a payload. A decompression failure is an error.
// Malformed OTLP is not, because Kafka leaves decoding to a plugin.
func (r *Receiver) readPush(
	req *kmsg.PushTelemetryRequest, prefixes []string,
) ([]otlpPoint, error) {
	if len(req.Metrics) == 0 {
		return nil, nil
	}
	data, err := protocol.Decompress(req.Metrics, protocol.Codec(req.CompressionType),
		maxInflation*r.maxBytes)
	if err != nil {
		return nil, kerr.InvalidRecord
	}
	var points []otlpPoint
	err = readOTLP(data, func(p otlpPoint) {
		if len(points) < maxPointsPerPush && matchesPrefix(prefixes, p.name) {
			points = append(points, p)
		}
	})
	if err != nil {
		r.metrics.unreadable.Inc()
		return nil, nil
	}
	return points, nil
}

func matchesPrefix(prefixes []string, name string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool {
		return prefix == "*" || strings.HasPrefix(name, prefix)
	})
}

// subscriptionID computes the same ID as Kafka.
func subscriptionID(prefixes []string, interval time.Duration, id protocol.UUID) int32 {
	text := "[" + strings.Join(prefixes, ", ") + "]" +
		strconv.FormatInt(interval.Milliseconds(), 10)
	folded := binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:])
	return int32(crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli))) ^ int32(
		folded>>32) ^ int32(folded)
}

// javaSet removes duplicates and sorts list in the iteration order of a Java HashSet. Subscription
// IDs depend on that order.
func javaSet(list []string) []string {
	var set []string
	seen := map[string]bool{}
	for _, s := range list {
		if !seen[s] {
			seen[s] = true
			set = append(set, s)
		}
	}
	java.SortByBucket(set, len(set))
	return set
}
