package mirror

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
)

const needsVerify = `orders-0: its records may differ .*"oncelog mirror verify"`

func verifyAgainst(source *site) string {
	return "mirror verify " + writeFile(source.t, "bootstrap.servers="+source.direct[0])
}

// withoutOffset removes a batch from the responses, as if the source had lost it.
func withoutOffset(offset int64) func(kmsg.Response) {
	return func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		for i := 0; ok && i < len(r.Topics); i++ {
			for j := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[j]
				var kept []byte
				for rest := p.RecordBatches; ; {
					b, after, err := protocol.SplitBatch(rest)
					if err != nil {
						break
					}
					if b.Header().BaseOffset != offset {
						kept = append(kept, b...)
					}
					rest = after
				}
				p.RecordBatches = kept
			}
		}
	}
}

func TestVerifyFindsOnlyAKeyThatNothingReplaces(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1, "log.cleaner.enable=false")
	source.run("kafka-topics --create --topic state --config cleanup.policy=compact", 0)
	cl := source.client(kgo.DisableIdempotentWrite(), kgo.DefaultProduceTopic("state"))
	write := func(key string) {
		must(t, cl.ProduceSync(t.Context(), kgo.KeyStringRecord(key, key)).FirstErr())
	}
	for _, key := range []string{"a", "b", "c"} {
		write(key)
	}
	source.rewrite(withoutOffset(1))
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("consume state", 0, "^a\nc\n$")
	mirror.run(verifyAgainst(source), 1, "state-0: the mirror lacks the record at offset 1")
	write("b")
	mirror.await("consume state", 0, "^a\nc\nb\n$")
	mirror.run(verifyAgainst(source), 0, "Found 3 records equal in 1 partition")
	mirror.run(verifyAgainst(mirror), 1, "names this cluster")

	source.rewrite(withoutOffset(4))
	must(t, cl.ProduceSync(t.Context(), &kgo.Record{Key: []byte("c")}).FirstErr())
	write("d")
	mirror.await("consume state", 0, "d\n$")
	mirror.run(verifyAgainst(source), 1, "state-0: the mirror lacks the tombstone at offset 4")
}

func TestVerifyFindsADamagedBatch(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	source.run("produce orders <first", 0)
	source.run("produce orders <second", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.await("consume orders", 0, "second")
	mirror.run(verifyAgainst(source), 0, "Found 2 records equal")
	mirror.await("mirror promote --dry-run", 0, `"oncelog mirror verify" compares all`)

	name := filepath.Join(mirror.cluster.Nodes[0].Dir(), "orders-0", "00000000000000000000.log")
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	must(t, err)
	defer file.Close()
	_, err = file.WriteAt([]byte("damage"), 62)
	must(t, err)
	mirror.run(verifyAgainst(source), 1, "orders-0: on the mirror: .*crc")
}

func TestVerifyFindsARecordThatOnlyTheMirrorServes(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	for _, value := range []string{"a", "b", "c"} {
		source.run("produce orders <"+value, 0)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	mirror.await("consume orders", 0, "c\n$")
	source.rewrite(withoutOffset(1))
	mirror.run("mirror verify "+writeFile(t, "bootstrap.servers="+source.clients()[0]), 1,
		"orders-0: the source lacks the record at offset 1")
}

func TestTransactionWithoutItsMarkerPreventsACutover(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.run("kafka-topics --create --topic state --config cleanup.policy=compact", 0)
	source.run("produce state --key a --transaction <committed", 0)
	source.run("produce state --key b <later", 0)
	source.rewrite(withoutOffset(1))
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	const hanging = "state-0: a transaction has ended on the source"
	mirror.await("mirror promote --dry-run", 1, hanging)
	mirror.await(verifyAgainst(source), 1, hanging)
}

func TestFailedVerifyPreventsACutoverUntilOnePasses(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.createTopics(1, "orders")
	for _, value := range []string{"a", "b", "c"} {
		source.run("produce orders <"+value, 0)
	}
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	mirror.await("consume orders", 0, "c\n$")
	source.rewrite(withoutOffset(1))
	mirror.run("mirror verify "+writeFile(t, "bootstrap.servers="+source.clients()[0]), 1,
		"orders-0: the source lacks the record at offset 1")
	mirror.cluster.Nodes[0].Stop()
	mirror.cluster.Nodes[0].Restart()
	mirror.await("mirror", 1, needsVerify)
	mirror.await("mirror promote --dry-run", 1, needsVerify)

	other := startOncelog(t, 1)
	other.createTopics(1, "orders")
	mirror.run(verifyAgainst(other), 1, "The mirror has another source", needsVerify)
	mirror.run(verifyAgainst(source), 0, "Found 3 records equal")
	mirror.await("mirror promote", 0, "Promoted without loss")
}
