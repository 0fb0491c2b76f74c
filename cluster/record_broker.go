package cluster

import (
	"cmp"
	"fmt"
	"slices"

	"oncelog/internal/flex"
)

type (
	// brokerRecord adds or replaces the registration of a broker. An epoch of 0 stands for the
	// index of the entry.
	brokerRecord struct {
		broker   Broker
		features []Feature // supported by the broker; not part of the image
	}

	// brokerChangeRecord changes a registration. A zero field changes nothing.
	brokerChangeRecord struct {
		id       int32
		epoch    int64
		fenced   int8 // 1 fences the broker, and -1 unfences it
		shutdown bool
		logDirs  [][16]byte
		cordoned [][16]byte // if empty but not nil, it removes all cordons
	}

	// removeBrokerRecord unregisters a broker.
	removeBrokerRecord struct {
		id    int32
		epoch int64
	}

	// restartRecord raises the epochs of the partitions that a single node continues to lead after
	// a restart. It replaces two changes per partition, which every later start would replay.
	restartRecord struct{ id int32 }
)

// restartEpochs is the increase of a leader epoch when the leader restarts. It matches Kafka, where
// the partition first loses its leader and then regains it.
const restartEpochs = 2

// securityProtocols is indexed by Kafka's ids of the protocols.
var securityProtocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

func (r brokerRecord) encode(w *writer) {
	b := &r.broker
	w.record(keyBroker, brokerVersion, func() {
		w.Int32(b.ID)
		w.Bool(false) // migrating from ZooKeeper
		w.ID(b.Incarnation)
		w.Int64(b.Epoch)
		flex.WriteList(&w.Writer, b.Endpoints, func(e Endpoint) {
			w.Text(e.Name)
			w.Text(e.Host)
			w.Int16(int16(e.Port))
			w.Int16(int16(slices.Index(securityProtocols, e.Protocol)))
			w.Tags()
		})
		flex.WriteList(&w.Writer, r.features, func(f Feature) {
			w.Text(f.Name)
			w.Int16(f.Min)
			w.Int16(f.Max)
			w.Tags()
		})
		w.Optional(b.Rack)
		w.Bool(b.Fenced)
		w.Bool(b.InControlledShutdown)
		w.Tags()
		w.Tag(0, len(b.LogDirs) > 0, func() { w.IDs(b.LogDirs) })
		w.Tag(1, len(b.Cordoned) > 0, func() { w.IDs(b.Cordoned) })
	})
}

func (r *reader) broker() (rec brokerRecord) {
	b := &rec.broker
	b.ID = r.Int32()
	if r.Bool() {
		r.Fail("broker migrates from ZooKeeper")
	}
	b.Incarnation = r.ID()
	b.Epoch = r.Int64()
	b.Endpoints = flex.ReadList(r.Count(7), r.endpoint)
	rec.features = flex.ReadList(r.Count(6), func() Feature {
		f := Feature{r.Text(), r.Int16(), r.Int16()}
		r.tags(nil)
		return f
	})
	b.Rack = r.Optional()
	b.Fenced = r.Bool()
	b.InControlledShutdown = r.Bool()
	r.tags(func(tag uint64) bool {
		switch tag {
		case 0:
			b.LogDirs = r.IDs()
		case 1:
			b.Cordoned = r.IDs()
		}
		return tag <= 1
	})
	return rec
}

func (r *reader) endpoint() Endpoint {
	e := Endpoint{Name: r.Text(), Host: r.Text(), Port: int32(r.Fixed(2))}
	switch id := int(r.Int16()); {
	case id >= len(securityProtocols):
		r.failNewer("security protocol", id)
	case id >= 0:
		e.Protocol = securityProtocols[id]
	}
	r.tags(nil)
	return e
}

// encode uses the oldest version that has the fields, as Kafka does.
func (c brokerChangeRecord) encode(w *writer) {
	version := 0
	switch {
	case c.cordoned != nil:
		version = 3
	case len(c.logDirs) > 0:
		version = 2
	case c.shutdown:
		version = 1
	}
	w.record(keyBrokerChange, version, func() {
		w.Int32(c.id)
		w.Int64(c.epoch)
		w.Tags()
		w.Tag(0, c.fenced != 0, func() { w.Byte(byte(c.fenced)) })
		w.Tag(1, c.shutdown, func() { w.Bool(true) })
		w.Tag(2, len(c.logDirs) > 0, func() { w.IDs(c.logDirs) })
		w.Tag(3, c.cordoned != nil, func() { w.IDs(c.cordoned) })
	})
}

func (r *reader) brokerChange() brokerChangeRecord {
	c := brokerChangeRecord{id: r.Int32(), epoch: r.Int64()}
	r.tags(func(tag uint64) bool {
		switch tag {
		case 0:
			c.fenced = int8(r.Byte())
		case 1:
			c.shutdown = r.Bool()
		case 2:
			c.logDirs = r.IDs()
		case 3:
			c.cordoned = notNil(r.IDs())
		}
		return tag <= 3
	})
	return c
}

func (r removeBrokerRecord) encode(w *writer) {
	w.plain(keyRemoveBroker, func() {
		w.Int32(r.id)
		w.Int64(r.epoch)
	})
}

func (r restartRecord) encode(w *writer) { w.plain(keyRestart, func() { w.Int32(r.id) }) }

// apply returns a copy of b with the change.
func (c brokerChangeRecord) apply(b Broker) *Broker {
	if c.fenced != 0 {
		b.Fenced = c.fenced > 0
	}
	b.InControlledShutdown = b.InControlledShutdown || c.shutdown
	if len(c.logDirs) > 0 {
		b.LogDirs = c.logDirs
	}
	setList(&b.Cordoned, c.cordoned)
	return &b
}

// withBroker returns a copy of brokers in which b has the given id. A nil b removes that id.
func withBroker(brokers []*Broker, id int32, b *Broker) []*Broker {
	brokers = slices.DeleteFunc(slices.Clone(brokers), func(b *Broker) bool { return b.ID == id })
	if b != nil {
		brokers = append(brokers, b)
		slices.SortFunc(brokers, func(a, b *Broker) int { return cmp.Compare(a.ID, b.ID) })
	}
	return brokers
}

// registered returns the broker that a record refers to.
func (e *edit) registered(id int32) (*Broker, error) {
	if b := e.im.Broker(id); b != nil {
		return b, nil
	}
	return nil, fmt.Errorf("%w: unknown broker %d is changed", errCorrupt, id)
}

func (e *edit) replayBroker(rec brokerRecord) {
	b := rec.broker
	b.Epoch = cmp.Or(b.Epoch, e.im.Index)
	e.im.brokers = withBroker(e.im.brokers, b.ID, &b)
}

func (e *edit) replayBrokerChange(rec brokerChangeRecord) error {
	b, err := e.registered(rec.id)
	if err == nil {
		e.im.brokers = withBroker(e.im.brokers, rec.id, rec.apply(*b))
	}
	return err
}

func (e *edit) replayRemoveBroker(rec removeBrokerRecord) error {
	_, err := e.registered(rec.id)
	e.im.brokers = withBroker(e.im.brokers, rec.id, nil)
	return err
}

func (e *edit) replayRestart(rec restartRecord) error {
	b, err := e.registered(rec.id)
	if err != nil {
		return err
	}
	e.changePartitions(
		func(p *Partition) bool { return p.Leader == b.ID && b.canUse(p.Directory(b.ID)) },
		func(p *Partition) {
			p.LeaderEpoch += restartEpochs
			p.PartitionEpoch += restartEpochs
		})
	return nil
}
