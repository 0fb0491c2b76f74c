package server

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/protocol"
	"oncelog/security"
	"oncelog/txncoordinator"
)

const withTwoPhase = "transaction.two.phase.commit.enable=true"

func (c txnClient) initWithTimeout(id string, millis int32) (txncoordinator.Producer, string) {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version = 5
	req.TransactionalID = &id
	req.TransactionTimeoutMillis = millis
	resp := do(c.client, req)
	return txncoordinator.Producer{ID: resp.ProducerID, Epoch: resp.ProducerEpoch},
		fmt.Sprint(codeName(resp.ErrorCode))
}

func TestOnlyTheSettingAndTheRightLiftTheTimeout(t *testing.T) {
	const (
		none    = protocol.NoTransactionTimeout
		invalid = "INVALID_TRANSACTION_TIMEOUT"
	)
	const (
		denied = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"
		raised = " transaction.max.timeout.ms=2147483647"
	)
	const (
		write    = kmsg.ACLOperationWrite
		twoPhase = security.TwoPhaseCommit
	)
	ok := fmt.Sprint(codeName(0))
	type rights = []kmsg.ACLOperation
	for _, c := range []struct {
		settings string
		rights   rights
		timeout  int32
		want     string
	}{
		{withTwoPhase, rights{write, twoPhase}, none, ok},
		{withTwoPhase, rights{kmsg.ACLOperationAll}, none, ok},
		{withTwoPhase, rights{write}, none, denied},
		{withTwoPhase, rights{twoPhase}, none, denied},
		{withTwoPhase, rights{write}, 60_000, ok},
		{withTwoPhase, rights{write, twoPhase}, none - 1, invalid},
		{"", rights{write, twoPhase}, none, invalid},
		{"", rights{write}, none, invalid},
		{withTwoPhase + raised, rights{write}, none, ok},
	} {
		s, lines := startGuarded(t, append(strings.Fields(c.settings), withAuthorizer,
			"allow.everyone.if.no.acl.found=true")...)
		_, client := prepareTxns(t, s)
		for _, op := range c.rights {
			acl := topicACL(security.Anonymous, op, "a")
			acl.ResourceType = kmsg.ACLResourceTypeTransactionalId
			do(client.client, &kmsg.CreateACLsRequest{
				Version: 3, Creations: []kmsg.CreateACLsRequestCreation{acl},
			})
		}
		if _, got := client.initWithTimeout("a", c.timeout); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
		if got := lines.Take("operation=UNKNOWN"); len(got) > 0 {
			t.Errorf("logged %q", got)
		}
	}
}

func TestTransactionWithoutATimeoutOutlastsEveryExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startInMemory(t, withTwoPhase, "connections.max.idle.ms=3600000",
			"transaction.max.timeout.ms=1000",
			"transactional.id.expiration.ms=2000", "producer.id.expiration.ms=2000",
			"transaction.remove.expired.transaction.cleanup.interval.ms=1000",
			"producer.id.expiration.check.interval.ms=1000")
		_, c := prepareTxns(t, s)
		age := func() string { return fmt.Sprint(s.metric("transaction_awaiting_owner_seconds")) }
		p, _ := c.initWithTimeout("a", protocol.NoTransactionTimeout)
		equal(t, "the first write", c.write(12, "a", p, 0, 0), "t-0 0@0")
		time.Sleep(5 * time.Minute)
		equal(t, "the age", age(), "300")
		equal(t, "the second write", c.write(12, "a", p, 0, 1), "t-0 0@1")
		equal(t, "the commit", fmt.Sprint(do(c.client, endRequest(5, "a", p, true)).ErrorCode), "0")
		equal(t, "the age afterwards", age(), "0")
	})
}
