package cluster

import (
	"context"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func quotaRequest(
	kind string, name *string, key string, value float64,
) *kmsg.AlterClientQuotasRequest {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Version = 1
	part := kmsg.NewAlterClientQuotasRequestEntryEntity()
	part.Type = kind
	part.Name = name
	op := kmsg.NewAlterClientQuotasRequestEntryOp()
	op.Key = key
	op.Value = value
	e := kmsg.NewAlterClientQuotasRequestEntry()
	e.Entity = append(e.Entity, part)
	e.Ops = append(e.Ops, op)
	req.Entries = append(req.Entries, e)
	return req
}

func credentialRequest(user string) *kmsg.AlterUserSCRAMCredentialsRequest {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name = user
	u.Mechanism = ScramSHA256
	u.Iterations = 4096
	u.Salt = []byte("s")
	u.SaltedPassword = []byte("p")
	req.Upsertions = append(req.Upsertions, u)
	return req
}

func featureRequest(level int16, validate bool) *kmsg.UpdateFeaturesRequest {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.Version = 1
	req.ValidateOnly = validate
	u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
	u.Feature = "transaction.version"
	u.MaxVersionLevel = level
	u.UpgradeType = featureSafeDowngrade
	req.FeatureUpdates = append(req.FeatureUpdates, u)
	return req
}

// Quotas, credentials and features survive a restart. Validate-only requests change nothing.
func TestAdminStateSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	ctx := t.Context()
	c := mustOpen(t, Options{Dir: dir})
	mustRegister(t, c, 1)
	q := quotaRequest(QuotaIP, new("localhost"), "connection_creation_rate", 5)
	q.Entries = append(q.Entries,
		quotaRequest(QuotaIP, new("no such host"), "connection_creation_rate", 5).Entries...)
	quotas := c.AlterClientQuotas(ctx, q).Entries
	if quotas[0].ErrorCode != 0 || quotas[1].ErrorCode != kerr.InvalidRequest.Code {
		t.Fatalf("quotas: %+v", quotas)
	}
	q = quotaRequest(QuotaUser, nil, "producer_byte_rate", 5)
	q.ValidateOnly = true
	if got := c.AlterClientQuotas(ctx, q).Entries; got[0].ErrorCode != 0 {
		t.Fatalf("quotas: %+v", got)
	}
	users := c.AlterScramCredentials(ctx, credentialRequest("anna")).Results
	if users[0].ErrorCode != 0 {
		t.Fatalf("credentials: %+v", users)
	}
	for _, validate := range []bool{false, true} {
		level := int16(1)
		if validate {
			level = 0
		}
		resp := c.UpdateFeatures(ctx, featureRequest(level, validate))
		if resp.ErrorCode != 0 || len(resp.Results) != 1 ||
			*resp.Results[0].ErrorMessage != "NONE" {
			t.Fatalf("features: %+v", resp)
		}
	}
	want := describe(c.Image())
	before := c.Quorum()
	mustClose(t, c)

	c = mustOpen(t, Options{Dir: dir})
	defer mustClose(t, c)
	if got := describe(c.Image()); got != want {
		t.Errorf("after the restart\n%s\nbefore\n%s", got, want)
	}
	if u := c.Image().ScramUser("anna"); u == nil || u.Credentials[ScramSHA256].Iterations != 4096 {
		t.Errorf("user %+v", u)
	}
	if got := c.Image().Features()["transaction.version"]; got != 1 {
		t.Errorf("transaction.version %d", got)
	}
	after := c.Quorum()
	if after.LeaderID != 1 || after.LeaderEpoch <= before.LeaderEpoch ||
		after.HighWatermark != after.End || after.End <= c.Image().Index ||
		after.End <= before.End {
		t.Errorf("quorum %+v, before %+v", after, before)
	}
}

// After Close, each API reports the error in its own response format.
func TestAdminWithoutControllerFails(t *testing.T) {
	c := mustOpen(t, Options{Dir: t.TempDir()})
	mustRegister(t, c, 1)
	mustClose(t, c)
	ctx := t.Context()
	want := kerr.NotController.Code
	quota := c.AlterClientQuotas(ctx,
		quotaRequest(QuotaUser, nil, "producer_byte_rate", 5)).Entries[0]
	if quota.ErrorCode != want || len(quota.Entity) != 1 {
		t.Errorf("quotas %+v", quota)
	}
	user := c.AlterScramCredentials(ctx, credentialRequest("anna")).Results[0]
	if user.ErrorCode != want || user.User != "anna" {
		t.Errorf("credentials %+v", user)
	}
	updated := c.UpdateFeatures(ctx, featureRequest(2, false))
	if updated.ErrorCode != want || len(updated.Results) > 0 {
		t.Errorf("features %+v", updated)
	}
	if got := c.Unregister(ctx, kmsg.NewPtrUnregisterBrokerRequest()); got.ErrorCode != want {
		t.Errorf("unregister %+v", got)
	}
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Version = 2
	elect.TimeoutMillis = 1000
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}
	assign := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	assign.TimeoutMillis = 1000
	assign.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}}},
	}
	for range 2 { // the second round has a zero timeout
		elected := c.ElectLeaders(ctx, elect)
		if elected.ErrorCode != want || elected.Topics[0].Partitions[0].ErrorCode != want {
			t.Errorf("elections %+v", elected)
		}
		assigned := c.AlterAssignments(ctx, assign)
		if assigned.ErrorCode != want || assigned.Topics[0].Partitions[0].ErrorCode != want ||
			!assigned.AllowReplicationFactorChange {
			t.Errorf("assignments %+v", assigned)
		}
		elect.TimeoutMillis = 0
		assign.TimeoutMillis = 0
		want = kerr.RequestTimedOut.Code
	}
	elect.TimeoutMillis = 1
	elect.ElectionType = 2
	got := c.ElectLeaders(ctx, elect).Topics[0].Partitions[0]
	if got.ErrorCode != kerr.InvalidRequest.Code || *got.ErrorMessage != "Unknown election type 2" {
		t.Errorf("election type 2: %+v", got)
	}
}

// A decision that runs after its request has timed out must not touch the error response. The race
// detector reports a violation.
func TestLateDecisionDoesNotTouchResponse(t *testing.T) {
	c := &Controller{proposals: make(chan *proposal)}
	var wg sync.WaitGroup
	defer wg.Wait()
	timeOut := func() context.Context {
		ctx, cancel := context.WithCancel(t.Context())
		wg.Go(func() {
			p := <-c.proposals
			cancel()
			p.decide(&decider{im: emptyImage()})
		})
		return ctx
	}
	want := kerr.RequestTimedOut.Code
	quotas := c.AlterClientQuotas(timeOut(), quotaRequest(QuotaUser, nil, "producer_byte_rate", 5))
	if got := quotas.Entries; len(got) != 1 || got[0].ErrorCode != want {
		t.Errorf("quotas: %+v", got)
	}
	credentials := c.AlterScramCredentials(timeOut(), credentialRequest("anna"))
	if got := credentials.Results; len(got) != 1 || got[0].ErrorCode != want {
		t.Errorf("credentials: %+v", got)
	}
}
