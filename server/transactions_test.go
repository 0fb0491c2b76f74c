package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/txncoordinator"
)

// A txnClient adds transactional requests to a client.
type txnClient struct{ *client }

func startTxns(t *testing.T, settings ...string) (*Server, txnClient) {
	t.Helper()
	return prepareTxns(t, startServer(t, settings...))
}

// prepareTxns loads the coordinators and creates a topic t with three partitions.
func prepareTxns(t *testing.T, s *Server) (*Server, txnClient) {
	t.Helper()
	c := txnClient{dial(t, s)}
	c.findCoordinator()
	c.createTopic("t", 3)
	return s, c
}

func (c txnClient) init(
	version int16, id string, expected txncoordinator.Producer,
) (txncoordinator.Producer, int16) {
	c.t.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = version
	req.TransactionalID = &id
	req.TransactionTimeoutMillis = 60000
	req.ProducerID = expected.ID
	req.ProducerEpoch = expected.Epoch
	resp := do(c.client, req)
	return txncoordinator.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}, resp.ErrorCode
}

func (c txnClient) mustInit(id string) txncoordinator.Producer {
	c.t.Helper()
	p, code := c.init(5, id, txncoordinator.NoProducer)
	if code != 0 {
		c.t.Fatalf("InitProducerId of %s: %d", id, code)
	}
	return p
}

func endRequest(
	version int16, id string, p txncoordinator.Producer, commit bool,
) *kmsg.EndTxnRequest {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version = version
	req.TransactionalID = id
	req.ProducerID = p.ID
	req.ProducerEpoch = p.Epoch
	req.Commit = commit
	return req
}

// end sends EndTxn and returns the error code and the next producer ID and epoch.
func (c txnClient) end(
	version int16, id string, p txncoordinator.Producer, commit bool,
) (int16, txncoordinator.Producer) {
	c.t.Helper()
	resp := do(c.client, endRequest(version, id, p, commit))
	return resp.ErrorCode, txncoordinator.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
}

// add adds partitions, written as "topic-index", and returns their sorted results.
func (c txnClient) add(
	version int16, id string, p txncoordinator.Producer, partitions ...string,
) string {
	c.t.Helper()
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version = version
	req.TransactionalID = id
	req.ProducerID = p.ID
	req.ProducerEpoch = p.Epoch
	many := kmsg.AddPartitionsToTxnRequestTransaction{
		TransactionalID: id, ProducerID: p.ID, ProducerEpoch: p.Epoch,
	}
	for _, name := range partitions {
		i := strings.LastIndexByte(name, '-')
		index := int32(name[i+1] - '0')
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{
			Topic: name[:i], Partitions: []int32{index},
		})
		many.Topics = append(many.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{
			Topic: name[:i], Partitions: []int32{index},
		})
	}
	if version >= 4 {
		req.Transactions = append(req.Transactions, many)
	}
	resp := do(c.client, req)
	var rows []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			rows = append(rows,
				fmt.Sprintf("%s-%d=%v", t.Topic, p.Partition, codeName(p.ErrorCode)))
		}
	}
	for _, txn := range resp.Transactions {
		for _, t := range txn.Topics {
			for _, p := range t.Partitions {
				rows = append(rows,
					fmt.Sprintf("%s-%d=%v", t.Topic, p.Partition, codeName(p.ErrorCode)))
			}
		}
	}
	slices.Sort(rows)
	return strings.Join(rows, " ")
}

func (c txnClient) txnProduce(
	version int16, id string, p txncoordinator.Producer, partition, sequence int32,
) *kmsg.ProduceRequest {
	c.t.Helper()
	b := batchOf(c.t, protocol.BatchSpec{
		ProducerID: p.ID, ProducerEpoch: p.Epoch, BaseSequence: sequence, Transactional: true,
	}, 1, 10)
	req := produceRequest(version, "t", partition, -1, b)
	req.TransactionID = &id
	return req
}

// write produces one record and returns the formatted response.
func (c txnClient) write(
	version int16, id string, p txncoordinator.Producer, partition, sequence int32,
) string {
	c.t.Helper()
	return formatProduce(do(c.client, c.txnProduce(version, id, p, partition, sequence)))
}

func (c txnClient) describe(id string) string {
	c.t.Helper()
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{id}
	row := do(c.client, req).TransactionStates[0]
	text := fmt.Sprintf("%v %s %d/%d", codeName(row.ErrorCode), row.State, row.ProducerID,
		row.ProducerEpoch)
	for _, t := range row.Topics {
		text += fmt.Sprintf(" %s%v", t.Topic, t.Partitions)
	}
	return text
}

// Each request's version selects the transaction protocol, regardless of earlier requests.
func TestTransactionsOfBothProtocols(t *testing.T) {
	_, c := startTxns(t)
	p := c.mustInit("a")
	for version, want := range map[int16]string{
		9:  "t-0 INVALID_TXN_STATE@-1 Partition was not added to the transaction",
		10: "t-0 INVALID_TXN_STATE@-1 Partition was not added to the transaction",
		11: "t-0 TRANSACTION_ABORTABLE@-1",
	} {
		if got := c.write(version, "a", p, 0, 0); got != want {
			t.Errorf("v%d: %s", version, got)
		}
	}
	if got := c.write(12, "a", p, 0, 0); got != "t-0 0@0" {
		t.Error(got)
	}
	if got := c.add(3, "a", p, "t-1"); got != "t-1=0" {
		t.Error(got)
	}
	if got := c.write(9, "a", p, 1, 0); got != "t-1 0@0" {
		t.Error(got)
	}
	if got, want := c.describe("a"), fmt.Sprintf("0 Ongoing %d/0 t[0 1]", p.ID); got != want {
		t.Error(got)
	}
	if code, _ := c.end(3, "a", p, true); code != 0 {
		t.Error(code)
	}
	if got := c.write(12, "a", p, 0, 1); got != "t-0 0@2" {
		t.Error(got)
	}
	code, next := c.end(5, "a", p, false)
	if code != 0 || next.Epoch != 1 {
		t.Error(code, next)
	}
	if got := c.write(12, "a", p, 0, 2); got != "t-0 INVALID_PRODUCER_EPOCH@-1" {
		t.Error(got)
	}
	if got, want := c.describe("a"), fmt.Sprintf("0 CompleteAbort %d/1", p.ID); got != want {
		t.Error(got)
	}
}

// Versions that predate PRODUCER_FENCED get INVALID_PRODUCER_EPOCH.
func TestFencedCodes(t *testing.T) {
	_, c := startTxns(t)
	old := c.mustInit("a")
	c.mustInit("a")
	c.mustInit("a")
	initID := func(v int16) int16 {
		_, code := c.init(v, "a", old)
		return code
	}
	endTxn := func(v int16) int16 {
		code, _ := c.end(v, "a", old, true)
		return code
	}
	for _, row := range []struct {
		name    string
		version int16
		want    int16
		request func(version int16) int16
	}{
		{"InitProducerId", 3, kerr.InvalidProducerEpoch.Code, initID},
		{"InitProducerId", 4, kerr.ProducerFenced.Code, initID},
		{"EndTxn", 1, kerr.InvalidProducerEpoch.Code, endTxn},
		{"EndTxn", 2, kerr.ProducerFenced.Code, endTxn},
		{"EndTxn", 5, kerr.ProducerFenced.Code, endTxn},
		{"AddOffsetsToTxn", 1, kerr.InvalidProducerEpoch.Code, c.addOffsets(old)},
		{"AddOffsetsToTxn", 2, kerr.ProducerFenced.Code, c.addOffsets(old)},
	} {
		if got := row.request(row.version); got != row.want {
			t.Errorf("%s v%d: %d", row.name, row.version, got)
		}
	}
	for version, want := range map[int16]string{1: "t-0=INVALID_PRODUCER_EPOCH",
		2: "t-0=PRODUCER_FENCED", 5: "t-0=PRODUCER_FENCED"} {
		if got := c.add(version, "a", old, "t-0"); got != want {
			t.Errorf("AddPartitionsToTxn v%d: %s", version, got)
		}
	}
	for _, version := range []int16{9, 11, 12} {
		if got := c.write(version, "a", old, 0, 0); got != "t-0 INVALID_PRODUCER_EPOCH@-1" {
			t.Errorf("Produce v%d: %s", version, got)
		}
	}
}

func (c txnClient) addOffsets(p txncoordinator.Producer) func(version int16) int16 {
	return func(version int16) int16 {
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.Version = version
		req.TransactionalID = "a"
		req.ProducerID = p.ID
		req.ProducerEpoch = p.Epoch
		req.Group = "g"
		return do(c.client, req).ErrorCode
	}
}

func TestAddIsAllOrNothing(t *testing.T) {
	_, c := startTxns(t)
	p := c.mustInit("a")
	for _, row := range []struct {
		version    int16
		partitions []string
		want       string
	}{
		{3, []string{"t-0", "t-7"}, "t-0=OPERATION_NOT_ATTEMPTED t-7=UNKNOWN_TOPIC_OR_PARTITION"},
		{3, []string{"t-0", "nope-0"},
			"nope-0=UNKNOWN_TOPIC_OR_PARTITION t-0=OPERATION_NOT_ATTEMPTED"},
		{3, []string{"t-0", "__consumer_offsets-0"},
			"__consumer_offsets-0=TOPIC_AUTHORIZATION_FAILED t-0=OPERATION_NOT_ATTEMPTED"},
		{5, []string{"t-0", "t-7"}, "t-0=OPERATION_NOT_ATTEMPTED t-7=UNKNOWN_TOPIC_OR_PARTITION"},
	} {
		if got := c.add(row.version, "a", p, row.partitions...); got != row.want {
			t.Errorf("v%d %v: %s", row.version, row.partitions, got)
		}
	}
	if got, want := c.describe("a"), fmt.Sprintf("0 Empty %d/0", p.ID); got != want {
		t.Error(got)
	}
	equal(t, "response", c.add(5, "a", p, "t-0", "__consumer_offsets-0"),
		"__consumer_offsets-0=0 t-0=0")
}

// A transaction that starts right after EndTxn never gets CONCURRENT_TRANSACTIONS.
func TestBackToBackTransactions(t *testing.T) {
	_, c := startTxns(t)
	p := c.mustInit("a")
	for i := range 300 {
		write := c.txnProduce(12, "a", p, int32(i%3), 0)
		end := endRequest(5, "a", p, i%4 != 0)
		first := c.send(write)
		second := c.send(end)
		resp := c.receive(write, first).(*kmsg.ProduceResponse)
		if resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("%d: %s", i, formatProduce(resp))
		}
		ended := c.receive(end, second).(*kmsg.EndTxnResponse)
		if ended.ErrorCode != 0 || ended.ProducerEpoch != p.Epoch+1 {
			t.Fatalf("%d: %+v", i, ended)
		}
		p.Epoch++
	}
}

// A timeout aborts the transaction and fences its producer.
func TestTransactionTimesOut(t *testing.T) { synctest.Test(t, testTransactionTimesOut) }

func testTransactionTimesOut(t *testing.T) {
	s := startInMemory(t, "transaction.abort.timed.out.transaction.cleanup.interval.ms=20")
	_, c := prepareTxns(t, s)
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 5
	req.TransactionalID = kmsg.StringPtr("a")
	req.TransactionTimeoutMillis = 50
	resp := do(c.client, req)
	p := txncoordinator.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch}
	if got := c.write(12, "a", p, 0, 0); got != "t-0 0@0" {
		t.Fatal(got)
	}
	time.Sleep(10 * time.Second)
	if got := c.describe("a"); !strings.Contains(got, "CompleteAbort") {
		t.Fatal(got)
	}
	if got := c.write(12, "a", p, 0, 1); got != "t-0 INVALID_PRODUCER_EPOCH@-1" {
		t.Error(got)
	}
	if got, code := c.init(5, "a", p); code != 0 || got.Epoch != p.Epoch+1 {
		t.Error(got, code)
	}
}

// With a later log start, franz-go would continue an aborted transaction in a new epoch.
func TestFencedProducerGetsNoLogStart(t *testing.T) {
	_, c := startTxns(t)
	p := c.mustInit("a")
	equal(t, "write", c.write(12, "a", p, 0, 0), "t-0 0@0")
	c.end(5, "a", p, false)
	deleted := do(c.client, &kmsg.DeleteRecordsRequest{
		Version: 2, TimeoutMillis: 5000, Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}},
		}},
	})
	equal(t, "log start", fmt.Sprint(deleted.Topics[0].Partitions[0].LowWatermark), "1")
	got := do(c.client, c.txnProduce(12, "a", p, 0, 1)).Topics[0].Partitions[0]
	if got.ErrorCode != kerr.InvalidProducerEpoch.Code || got.LogStartOffset != -1 {
		t.Errorf("error %d, log start %d", got.ErrorCode, got.LogStartOffset)
	}
}

// Filters depend on the version, patterns match whole IDs, and unknown states are echoed.
func TestListTransactions(t *testing.T) {
	_, c := startTxns(t)
	for _, id := range []string{"ab", "abc", "x"} {
		c.mustInit(id)
	}
	list := func(req kmsg.ListTransactionsRequest) string {
		t.Helper()
		resp := do(c.client, &req)
		var rows []string
		for _, row := range resp.TransactionStates {
			rows = append(rows, row.TransactionalID)
		}
		slices.Sort(rows)
		return fmt.Sprint(codeName(resp.ErrorCode), resp.UnknownStateFilters, rows)
	}
	for _, row := range []struct {
		req  kmsg.ListTransactionsRequest
		want string
	}{
		{kmsg.ListTransactionsRequest{}, "0 [] [ab abc x]"},
		{kmsg.ListTransactionsRequest{StateFilters: []string{"Empty", "empty"}},
			"0 [empty] [ab abc x]"},
		{kmsg.ListTransactionsRequest{StateFilters: []string{"empty"}}, "0 [empty] []"},
		{kmsg.ListTransactionsRequest{StateFilters: []string{"Dead"}}, "0 [] []"},
		{kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{77}}, "0 [] []"},
		{kmsg.ListTransactionsRequest{Version: 1, DurationFilterMillis: 1 << 40},
			"0 [] [ab abc x]"},
		{kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1,
			TransactionalIDPattern: kmsg.StringPtr("ab|x|b")}, "0 [] [ab x]"},
		{kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1,
			TransactionalIDPattern: kmsg.StringPtr("")}, "0 [] [ab abc x]"},
		{kmsg.ListTransactionsRequest{
			Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: kmsg.StringPtr("a)(b"),
		}, "INVALID_REGULAR_EXPRESSION [] []"},
	} {
		if got := list(row.req); got != row.want {
			t.Errorf("%+v: %s, want %s", row.req, got, row.want)
		}
	}
}

// After a restart, an open transaction continues and a prepared one completes.
func TestTransactionSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	run := func(f func(s *Server, c txnClient)) {
		s, stop := startStoppable(t, Options{Config: testConfig(t, dir)})
		c := txnClient{dial(t, s)}
		c.findCoordinator()
		f(s, c)
		stop()
	}
	var open, decided txncoordinator.Producer
	run(func(s *Server, c txnClient) {
		c.createTopic("t", 2)
		open = c.mustInit("open")
		decided = c.mustInit("decided")
		c.write(12, "open", open, 0, 0)
		c.write(12, "decided", decided, 1, 0)
		s.replicas.Get("t", 1).Resign(s.node.Image().Topic("t").Partitions[1].LeaderEpoch + 1)
		if code, _ := c.end(5, "decided", decided, true); code != 0 {
			t.Error(code)
		}
	})
	run(func(s *Server, c txnClient) {
		waitFor(t, "the completion", func() bool {
			return strings.Contains(c.describe("decided"), "CompleteCommit")
		})
		code, next := c.end(5, "decided", decided, true)
		if code != 0 || next.Epoch != decided.Epoch+1 {
			t.Error("repeated EndTxn", code, next)
		}
		if got := c.write(12, "open", open, 0, 1); got != "t-0 0@1" {
			t.Error(got)
		}
		if code, _ := c.end(5, "open", open, true); code != 0 {
			t.Error(code)
		}
		if o := s.replicas.Get("t", 0).Offsets(); o.LSO != 3 {
			t.Errorf("%+v", o)
		}
	})
}

func TestListTransactionsAcceptsUnterminatedQuote(t *testing.T) {
	_, c, _ := startGroups(t)
	for _, id := range []string{"a.b", "axb"} {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID = &id
		req.TransactionTimeoutMillis = 1000
		waitFor(t, "a producer id", func() bool { return do(c, req).ErrorCode == 0 })
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.Version = 2
	req.TransactionalIDPattern = new(`\Qa.b`)
	rows := do(c, req).TransactionStates
	if len(rows) != 1 || rows[0].TransactionalID != "a.b" {
		t.Errorf("got %+v", rows)
	}
}

// A leader confirms a rejection at its current epoch, which each restart raises.
func TestFailedVerificationIsReportedAfterARestart(t *testing.T) {
	cfg := testConfig(t, t.TempDir())
	s, stop := startStoppable(t, Options{Config: cfg})
	dial(t, s).createTopic("t", 1)
	stop()

	c := txnClient{dial(t, startServerWith(t, Options{Config: cfg}))}
	c.findCoordinator()
	p := c.mustInit("a")
	equal(t, "a partition outside the transaction", c.write(9, "a", p, 0, 0),
		"t-0 INVALID_TXN_STATE@-1 Partition was not added to the transaction")
	equal(t, "a first sequence above 0", c.write(12, "a", p, 0, 7),
		"t-0 OUT_OF_ORDER_SEQUENCE_NUMBER@-1")
}

// The marker of a later epoch stands for writes that the coordinator has lost in a power failure.
func TestProducerBehindAPartitionGetsANewID(t *testing.T) {
	_, c := startTxns(t)
	old := c.mustInit("a")
	do(c.client, &kmsg.WriteTxnMarkersRequest{
		Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
			ProducerID: old.ID, ProducerEpoch: 500,
			Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}},
		}},
	})
	equal(t, "old write", c.write(12, "a", old, 0, 0), "t-0 INVALID_PRODUCER_EPOCH@-1")
	c.end(5, "a", old, false)
	p := c.mustInit("a")
	if p.ID == old.ID {
		t.Errorf("the producer is still %v", p)
	}
	equal(t, "new write", c.write(12, "a", p, 0, 0), "t-0 0@2")
}
