package mirror

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/testenv"
	"oncelog/protocol"
	"oncelog/tests/brokertest"
	"oncelog/tests/workload"
)

// startPair returns a source whose topic orders has two records, and a mirror that has copied them
// through the proxy.
func startPair(t *testing.T, settings ...string) (source, mirror *site) {
	t.Parallel() // these tests mostly wait
	return mirrorOrders(t, startOncelog(t, 1, settings...))
}

func mirrorOrders(t *testing.T, source *site) (_, mirror *site) {
	source.run("topic create orders", 0)
	source.run("produce orders <a <b", 0)
	mirror = startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.cluster.Nodes[0].AllowErrors()
	mirror.awaitCut(1)
	return source, mirror
}

func (s *site) wantOrders(values ...string) {
	s.t.Helper()
	s.await("consume orders", 0, "^"+strings.Join(values, "\n")+"\n$")
}

func (s *site) trim(topic string, start int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, start, -1)
	deleted, err := kadm.NewClient(s.client()).DeleteRecords(s.t.Context(), offsets)
	return cmp.Or(err, deleted.Error())
}

func (s *site) trimOrders(start int64) { must(s.t, s.trim("orders", start)) }

func (s *site) wantPage(path string, patterns ...string) {
	s.t.Helper()
	testenv.Eventually(s.t, timeout, func() error {
		resp, err := http.Get(s.cluster.Nodes[0].URL() + path)
		must(s.t, err)
		defer resp.Body.Close()
		page, _ := io.ReadAll(resp.Body)
		for _, pattern := range patterns {
			if !regexp.MustCompile(pattern).Match(page) {
				return errors.New(path + " lacks " + pattern)
			}
		}
		return nil
	})
}

func TestTopicsAndSettingsFollowTheSource(t *testing.T) {
	t.Parallel()
	source, mirror := mirrorOrders(t, startSource(t, 1, "log.retention.hours=9999"))
	for _, line := range []string{
		"topic create doomed", "topic create replaced", "produce replaced <old",
		"kafka-topics --alter --topic orders --partitions 2",
		"kafka-configs --alter --topic orders --add-config max.message.bytes=5000",
		"kafka-configs --alter --group g --add-config share.auto.offset.reset=earliest",
		"kafka-configs --alter --client etl --add-config producer_byte_rate=1024",
	} {
		source.run(line, 0)
	}
	mirror.await("consume replaced", 0, "^old\n$")
	mirror.await("kafka-configs --describe --client etl", 0, "producer_byte_rate=1024")
	if !isKafka40() {
		mirror.await("kafka-configs --describe --group g", 0, "share.auto.offset.reset=earliest")
	}
	id := strings.Fields(source.run("kafka-topics --describe --topic orders", 0))[3]
	mirror.await("kafka-topics --describe --topic orders", 0, "TopicId: "+id, "PartitionCount: 2",
		"max.message.bytes=5000", "retention.ms=35996400000")
	for _, line := range []string{
		"kafka-topics --delete --topic doomed", "kafka-topics --delete --topic replaced",
		"topic create replaced", "produce replaced <new",
		"kafka-configs --alter --client etl --delete-config producer_byte_rate",
	} {
		source.run(line, 0)
	}
	source.trimOrders(1)
	mirror.await("consume replaced", 0, "^new\n$")
	mirror.run("kafka-configs --alter --entity-type brokers --entity-default --add-config "+
		"mirror.deleted.topic.retention.ms=0", 0)
	mirror.awaitCut(2)
	mirror.await("kafka-configs --describe --client etl", 0, "^$")
	mirror.wantOrders("b")
	mirror.wantPage("/ui/", "Mirror of cluster", "2 topics")
	mirror.wantPage("/metrics", "oncelog_mirror_problems 0", "oncelog_mirror_lag_seconds 0")
}

func TestTieredTopicIsCopiedToTheDisks(t *testing.T) {
	source, mirror := startPair(t)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.DescribeConfigsResponse); ok && len(r.Resources) > 0 {
			r.Resources[0].Configs = append(r.Resources[0].Configs,
				kmsg.DescribeConfigsResponseResourceConfig{
					Name: "remote.storage.enable", Value: new("true"),
					Source: kmsg.ConfigSourceDynamicTopicConfig,
				})
		}
	})
	mirror.await("mirror", 0, "Not copied: orders: its tiered storage")
	mirror.run("kafka-configs --describe --all --topic orders", 0, "remote.storage.enable=false")
}

func TestMirrorAcceptsNoChanges(t *testing.T) {
	source, mirror := startPair(t)
	source.run("mirror", 1, "not a mirror")
	source.run("mirror promote", 1, "not a mirror")
	for _, line := range []string{
		"topic create other", "kafka-topics --delete --topic orders",
		"kafka-topics --alter --topic orders --partitions 2",
		"kafka-configs --alter --topic orders --add-config retention.ms=1",
	} {
		mirror.run(line, 1, "This cluster is a mirror")
	}
	mirror.run("kafka-configs --alter --topic orders --add-config min.insync.replicas=1", 0)
	mirror.run("groups", 0, "This cluster is a mirror")
	node := mirror.client().SeedBrokers()[0]
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}}).
		RequestWith(t.Context(), node)
	must(t, err)
	if found.Coordinators[0].ErrorCode != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("FindCoordinator: %+v", found)
	}
	err = mirror.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(1)).
		ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()
	if !errors.Is(err, kerr.NotEnoughReplicas) {
		t.Errorf("Produce: %v", err)
	}
	if err := mirror.trim("orders", 1); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("DeleteRecords: %v", err)
	}
	_, err = kadm.NewClient(mirror.client()).DeleteTopic(t.Context(), "orders")
	if !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("DeleteTopics: %v", err)
	}
	mirror.wantOrders("a", "b")
}

func TestMirrorStandsInForItsSource(t *testing.T) {
	source, mirror := startPair(t)
	about, err := new(kmsg.MetadataRequest).RequestWith(t.Context(), source.client())
	must(t, err)
	for _, c := range []struct {
		cluster, software string
		want              error
	}{
		{*about.ClusterID, "apache-kafka-java", nil},
		{*about.ClusterID, "oncelog", kerr.RebootstrapRequired},
		{"other", "apache-kafka-java", kerr.RebootstrapRequired},
	} {
		conn, err := net.Dial("tcp", mirror.direct[0])
		must(t, err)
		defer conn.Close()
		resp, err := (&kmsg.ApiVersionsRequest{
			Version: 5, ClientSoftwareName: c.software, ClientSoftwareVersion: "1",
			ClusterID: &c.cluster, NodeID: 1,
		}).RequestWith(t.Context(), protocol.Lockstep(conn, "test"))
		must(t, err)
		if kerr.ErrorForCode(resp.ErrorCode) != c.want {
			t.Errorf("%+v: error code %d", c, resp.ErrorCode)
		}
	}
}

func TestClusterWithDeletedTopicsBecomesNoMirror(t *testing.T) {
	t.Parallel()
	s := startOncelog(t, 1, "deleted.topic.retention.ms=3600000")
	s.run("topic create orders", 0)
	s.run("topic delete orders --yes", 0)
	n := s.cluster.Nodes[0]
	n.Stop()
	n.Set(mirrorOf(t, []string{"127.0.0.1:1"}))
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	out, _ := exec.CommandContext(ctx, brokertest.Binary(t), "--config", n.WriteConfig()).
		CombinedOutput()
	if !strings.Contains(string(out), "keeps deleted topics") {
		t.Errorf("%s", out)
	}
}

func TestBadSetting(t *testing.T) {
	t.Parallel()
	s := startOncelog(t, 1)
	s.run("topic create orders", 0)
	n := s.cluster.Nodes[0]
	n.Stop()
	for setting, want := range map[string]string{
		mirrorOf(t, []string{"127.0.0.1:1"}):                        "a mirror must begin empty",
		mirrorOf(t, []string{"old-1"}):                              "not HOST:PORT",
		mirrorOf(t, nil):                                            "add bootstrap.servers",
		mirrorOf(t, []string{"127.0.0.1:1"}, "security.protocol=x"): "security.protocol must be",
		"mirror.source.config=" + filepath.Join(t.TempDir(), "x"):   "no such file",
	} {
		n.Set(setting)
		n.Launch()
		if !strings.Contains(n.WaitRefused(), want) {
			t.Errorf("no %q in %s", want, n.Log())
		}
	}
}

func TestNewBrokerNeedsTheSetting(t *testing.T) {
	source, mirror := startPair(t)
	n := mirror.cluster.Add("broker")
	n.Launch()
	if !strings.Contains(n.WaitRefused(), "set mirror.source.config") {
		t.Error(n.Log())
	}
	n.Set(mirrorOf(t, source.direct))
	n.Restart()
}

func TestBackupsBeginWithThePromotion(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	bucket := t.TempDir()
	source.createTopics(1, "orders")
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct), "remote.log.storage.url=file:"+bucket,
		"backup.interval.ms=1000")
	for range 3 { // enough for three failures
		mirror.awaitCutAfter(time.Now())
	}
	mirror.wantPage("/metrics", "oncelog_backup_age_seconds 0\n", "oncelog_bucket_problems 0\n")
	mirror.run("mirror promote", 0)
	mirror.run("backup now", 0)
	out, err := exec.Command(brokertest.Binary(t), "restore", "file:"+bucket,
		"--set", "log.dirs="+t.TempDir()).CombinedOutput()
	if err != nil || !strings.Contains(string(out), ": 1 topic,") { // without the mirror's own
		t.Errorf("restore: %v\n%s", err, out)
	}
}

func TestUnusableSource(t *testing.T) {
	t.Parallel()
	source := startOncelog(t, 1)
	source.run("topic create orders", 0)
	source.rewrite(func(resp kmsg.Response) {
		if r, ok := resp.(*kmsg.ApiVersionsResponse); ok {
			for i := range r.ApiKeys {
				r.ApiKeys[i].MaxVersion = min(r.ApiKeys[i].MaxVersion, 9)
			}
		}
	})
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 1, "has not reached its source", "needs Kafka 2.8 or later")
	mirror.run("mirror promote --force --keep-all", 1, "has never reached its source")
	source.fronts[0].point(source.cluster.Nodes[0].ControllerAddr(), nil)
	mirror.await("mirror", 1, "the listener of a controller")
	source.pointAt(mirror)
	mirror.await("mirror", 1, "cannot be its own source")
	source.pointAt(source)
	mirror.awaitCut(1)
}

func TestUnreachableOrForeignSource(t *testing.T) {
	source, mirror := startPair(t)
	source.pointAt(nil)
	source.run("produce orders <c", 0)
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "has changed: .*cannot be copied")
	mirror.await("mirror", 1, "Problem: the source cannot be copied: "+source.fronts[0].addr)
	mirror.run("doctor", 1, "The mirror has a problem")
	mirror.wantPage("/ui/", "The mirror has a problem")
	mirror.wantPage("/metrics", "oncelog_mirror_problems 1")
	source.pointAt(startOncelog(t, 1))
	mirror.await("mirror", 1, "it belongs to cluster")
	mirror.cluster.Kill()
	mirror.cluster.Start()
	mirror.await("mirror", 1, `It is ((\d\d|[5-9])\.\d s|\d+m\d+s) behind`)
	mirror.wantPage("/metrics", `mirror_lag_seconds [1-9]`, `mirror_cut_age_seconds (\d\d|[5-9])`)
	mirror.wantOrders("a", "b")
	source.pointAt(source)
	mirror.wantOrders("a", "b", "c")
}

func TestAddressOnceLedToAnotherBroker(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 2)
	source.run("kafka-topics --create --topic orders --replica-assignment 1", 0)
	source.run("produce orders <a", 0)
	front := source.fronts[0]
	front.point(source.backs[1], nil)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 1, "orders-0: .*NOT_LEADER")
	front.mu.Lock()
	front.target = source.backs[0] // its connections stay
	front.mu.Unlock()
	mirror.awaitCut(1)
	mirror.wantOrders("a")
}

func TestSourceDiverges(t *testing.T) {
	source, mirror := startPair(t)
	segment := filepath.Join(source.dirs[0], "orders-0", "00000000000000000000.log")
	before, err := os.Stat(segment)
	must(t, err)
	source.run("produce orders <c", 0)
	mirror.wantOrders("a", "b", "c")
	source.pointAt(nil)
	source.killAll()
	must(t, os.Truncate(segment, before.Size()))
	source.cluster.Start()
	source.cluster.Nodes[0].AllowErrors()
	source.run("produce orders <x <y", 0)
	source.pointAt(source)
	mirror.await("mirror", 1, "orders-0: the source no longer has what was copied below offset 3")
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "no longer has what was copied")
	mirror.run("mirror promote --force --keep-all --dry-run", 0, "would be .* may be torn")
	mirror.wantOrders("a", "b", "c")
	mirror.run("mirror promote --force", 0, "Truncated at")
	mirror.wantOrders("a", "b", "c")
}

func TestBadBatchStopsItsPartition(t *testing.T) {
	for want, damage := range map[string]func([]byte){
		"offset 2 has message format 0 or 1": func(b []byte) { b[16] = 1 },
		"damaged batch at offset 2":          func(b []byte) { b[len(b)-1]++ },
		"offset 2 has the producer id": func(b []byte) {
			binary.BigEndian.PutUint64(b[43:], 1<<62)
			updateCRC(b)
		},
	} {
		t.Run(want, func(t *testing.T) {
			source, mirror := startPair(t)
			source.rewrite(func(resp kmsg.Response) {
				if r, ok := resp.(*kmsg.FetchResponse); ok && len(r.Topics) > 0 {
					b := r.Topics[0].Partitions[0].RecordBatches
					if len(b) > 0 && binary.BigEndian.Uint64(b) == 2 {
						damage(b)
					}
				}
			})
			source.run("produce orders <c", 0)
			mirror.await("mirror", 1, "orders-0: .*"+want)
			mirror.wantOrders("a", "b")
			source.trimOrders(3)
			source.run("produce orders <d", 0)
			mirror.wantOrders("d")
			mirror.awaitCut(1)
		})
	}
}

func hideInternalTopics(resp kmsg.Response) {
	if r, ok := resp.(*kmsg.MetadataResponse); ok {
		r.Topics = slices.DeleteFunc(r.Topics, func(t kmsg.MetadataResponseTopic) bool {
			return t.IsInternal && len(r.Topics) != 4 // a lookup names four
		})
		for i, t := range r.Topics {
			if t.IsInternal {
				r.Topics[i] = kmsg.MetadataResponseTopic{
					Topic: t.Topic, ErrorCode: kerr.UnknownTopicOrPartition.Code,
				}
			}
		}
	}
}

// startHiding returns a source that hides its internal topics, with a group at offset 1 of orders.
func startHiding(t *testing.T) *site {
	t.Parallel()
	source := startOncelog(t, 1)
	source.rewrite(hideInternalTopics)
	source.run("topic create orders", 0)
	source.run("produce orders <a <b", 0)
	source.run(setOffset+"1", 0)
	return source
}

func TestHidingSourceWithAnIdleProducer(t *testing.T) {
	source := startHiding(t)
	source.run("produce orders --transaction <c", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 0, "hides __transaction_state",
		"no consistent point, because the source hides")
	mirror.run("doctor", brokertest.AnyCode, "hides __transaction_state")
	source.killAll()
	mirror.run("mirror promote --force --keep-all", 0, "(?s)must be restarted.*may be torn")
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +1 +4`)
	mirror.wantOrders("a", "b", "c")
}

func TestHiddenShareGroupPreventsACutover(t *testing.T) {
	source := startHiding(t)
	source.run("kafka-share-groups --group jobs --topic orders --reset-offsets --to-earliest "+
		"--execute", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror promote --dry-run", 1, `share groups \(jobs\)`)
	source.run("kafka-share-groups --group jobs --delete", 0)
	mirror.run("mirror promote", 0, "without loss")
}

func TestSourceHidesItsInternalTopics(t *testing.T) {
	source := startHiding(t)
	cl := source.client(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(t.Context(), kgo.StringRecord("c")).FirstErr())
	mirror := startOncelog(t, 1, mirrorOf(t, source.clients()))
	mirror.await("mirror", 0, "hides __consumer_offsets", "hides __transaction_state", "may tear",
		"no consistent point, because the source hides")
	mirror.run("mirror promote --force", 1, "hides its internal topics", "--keep-all")
	mirror.run("mirror promote --still 0s --timeout 1s", 1, "a transaction is open")
	must(t, cl.EndTransaction(t.Context(), kgo.TryCommit))
	mirror.run("mirror promote", 0, "(?s)must be restarted.*Promoted without loss")
	mirror.await("kafka-consumer-groups --describe --group g", 0, `orders +0 +1 +4`)
	mirror.run("produce orders --transaction <d", 0)
	mirror.wantOrders("a", "b", "c", "d")
}

// With too few replicas, a source acknowledges acks=1 but shows consumers nothing new.
func TestMoveWaitsForUncommittedRecords(t *testing.T) {
	takeTurn(t)
	source := startOncelog(t, 3)
	source.run("kafka-topics --create --topic orders --replica-assignment 1:2", 0)
	mirror := startOncelog(t, 1, mirrorOf(t, source.direct))
	mirror.awaitCut(1)
	source.cluster.Node(2).Stop()
	must(t, source.client(kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck())).
		ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("a")}).FirstErr())
	mirror.await("mirror promote --still 0s --timeout 1s", 1, "orders-0: .*uncommitted")
	mirror.await("mirror", 0, "Not copied: orders-0: its last records", "min.insync.replicas of")
	mirror.await("mirror promote --force --dry-run", 0, "Not copied: orders.*: its last records")
	source.cluster.Node(2).Restart()
	mirror.run("mirror promote", 0)
	mirror.wantOrders("a")
}

// A source with tiered records responds in this way while its bucket is unavailable.
func TestSourceSendsNoRecords(t *testing.T) {
	source, mirror := startPair(t)
	source.rewrite(func(resp kmsg.Response) {
		r, ok := resp.(*kmsg.FetchResponse)
		if ok && len(r.Topics) > 0 {
			if p := &r.Topics[0].Partitions[0]; len(p.RecordBatches) > 0 &&
				p.RecordBatches[7] == 2 {
				p.RecordBatches = nil
				workload.Wait(t.Context(), 100*time.Millisecond)
			}
		}
	})
	source.run("produce orders <c", 0)
	mirror.await("mirror", 1, "orders-0: the source sends none of its records from offset 2 on")
	source.pointAt(source)
	mirror.wantOrders("a", "b", "c")
	mirror.awaitCut(1)
}
