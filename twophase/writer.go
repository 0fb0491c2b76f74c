package twophase

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"oncelog/internal/commitguard"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	noTimeout = math.MaxInt32 * time.Millisecond
	lastEpoch = math.MaxInt16 - 100
)

var errUnsound = errors.New("the producer has been initialized again")

// A writer is a transactional producer. It is owned by the pool or by one call of Do.
type writer struct {
	id      string
	origin  string // of the database
	place   string // where it has last found that origin; see marker.place
	cluster string // its id when the writer began
	client  *kgo.Client
	close   func() // idempotent
	inits   unanswered
	guard   commitguard.Guard

	producerID int64
	epoch      int16     // of its next transaction
	committed  int16     // the epoch of its last commit
	stored     time.Time // about when its row was last updated
	retired    bool

	topicKeys map[string]string // see counts; by name
	watched   []string          // its first keys, which each commit stores
}

// unanswered counts a client's InitProducerId requests without a response.
type unanswered struct{ atomic.Int32 }

func (u *unanswered) OnBrokerWrite(
	_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error,
) {
	if key == kmsg.InitProducerID.Int16() {
		u.Add(1)
	}
}

func (u *unanswered) OnBrokerRead(
	_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error,
) {
	if key == kmsg.InitProducerID.Int16() && err == nil {
		u.Add(-1)
	}
}

// newWriter returns a writer that has its row.
func (db *DB) newWriter(ctx context.Context) (*writer, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	origin, place, err := db.table.identify(ctx)
	if err != nil {
		return nil, err
	}
	for {
		w := &writer{id: newID(db.table.application, origin), origin: origin, stored: time.Now()}
		w.place = place
		w.topicKeys = map[string]string{}
		w.committed = noEpoch
		w.client, err = kgo.NewClient(append(slices.Clip(db.opts), kgo.TransactionalID(w.id),
			kgo.TransactionTimeout(noTimeout), kgo.WithHooks(&w.inits, &w.guard))...)
		if err != nil {
			return nil, err
		}
		w.close = sync.OnceFunc(w.client.Close)
		w.producerID, w.epoch, err = w.client.ProducerID(ctx)
		if err != nil {
			w.close()
			return nil, db.explain(err)
		}
		if w.inits.Load() != 0 {
			w.close()
			continue
		}
		w.cluster, err = clusterID(ctx, w.client)
		if err == nil {
			err = db.table.add(ctx, w.id, w.cluster)
		}
		if err != nil {
			w.close()
			return nil, err
		}
		return w, nil
	}
}

func clusterID(ctx context.Context, client *kgo.Client) (string, error) {
	noTopics := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	metadata, err := noTopics.RequestWith(ctx, client)
	if err != nil || metadata.ClusterID == nil {
		return "", err
	}
	return *metadata.ClusterID, nil
}

// explain adds the remedy to an error of InitProducerId.
func (db *DB) explain(err error) error {
	switch {
	case errors.Is(err, kerr.InvalidTransactionTimeout):
		return fmt.Errorf("the brokers need transaction.two.phase.commit.enable=true, or on "+
			"Apache Kafka transaction.max.timeout.ms=2147483647: %w", err)
	case errors.Is(err, kerr.TransactionalIDAuthorizationFailed):
		return fmt.Errorf("the user needs WRITE and TWO_PHASE_COMMIT on the transactional ids "+
			"that begin with %q: %w", db.table.application+"-", err)
	}
	return fmt.Errorf("initializing a producer: %w", err)
}

// prepare writes records in a new transaction. If it succeeds, no request of w can abort that.
func (w *writer) prepare(ctx context.Context, records []*kgo.Record) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	// An idempotent producer ignores the context of a record that it has sent once.
	stop := context.AfterFunc(ctx, w.close)
	w.guard.Begin(ctx, w.client)
	err := w.client.BeginTransaction()
	if err == nil {
		err = w.client.ProduceSync(ctx, records...).FirstErr()
	}
	if err == nil {
		err = w.check(ctx, records)
	}
	if !stop() {
		w.retired = true
		return ctx.Err()
	}
	return err
}

// check returns an error unless the records are in the transaction that w's epoch names.
func (w *writer) check(ctx context.Context, records []*kgo.Record) error {
	id, epoch, err := w.client.ProducerID(ctx)
	elsewhere := func(r *kgo.Record) bool { return r.ProducerEpoch != epoch }
	if err == nil && (id != w.producerID || epoch != w.epoch || w.inits.Load() != 0 ||
		slices.ContainsFunc(records, elsewhere)) {
		return errUnsound
	}
	return err
}

// end commits or aborts. After an error, the transaction may still be open.
func (w *writer) end(ctx context.Context, how kgo.TransactionEndTry) error {
	if w.retired {
		return kgo.ErrClientClosed
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err := w.client.EndTransaction(ctx, how); err != nil {
		return err
	}
	id, epoch, err := w.client.ProducerID(ctx)
	if err != nil || id != w.producerID || epoch <= w.epoch || w.inits.Load() != 0 {
		return errUnsound
	}
	if how == kgo.TryCommit {
		w.committed = w.epoch
		w.stored = time.Now()
	}
	w.epoch = epoch
	w.retired = epoch > lastEpoch
	return nil
}
