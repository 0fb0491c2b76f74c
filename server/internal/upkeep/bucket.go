package upkeep

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"oncelog/internal/objstore"
	"oncelog/internal/shared"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
)

func auditSetup(b report.BucketSetup) control.Audit {
	if _, err := objstore.ParseURL(b.URL); err != nil { // It may hold a secret.
		b.URL = ""
	}
	return control.Audit{Kind: "bucket", Name: b.URL, Details: []any{
		"secrets", b.Secrets != nil, "new", b.New, "dryRun", b.DryRun,
	}}
}

// SetUpBucket serves report.OpSetup. Nothing changes unless every node has passed the trial.
func (s *Service) SetUpBucket(
	ctx context.Context, _ *network.Request, b report.BucketSetup,
) (trial report.BucketTrial, err error) {
	p := probe{URL: b.URL, OwnLogin: b.OwnLogin, ID: rand.Text()}
	if _, err := objstore.ParseURL(b.URL); err != nil {
		return trial, refusef("The URL is wrong: %v", err)
	}
	if b.Secrets != nil && json.Unmarshal(b.Secrets, &p.Secrets) != nil {
		return trial, refusef("The secrets are malformed.")
	}
	if p.Secrets != (shared.Secrets{}) && !s.o.Secured {
		return trial, refusef(`Only a cluster that "oncelog secure" has closed hands secrets to ` +
			`its nodes. Secure it first, or give each node the login and the key file.`)
	}
	change := report.SettingsChange{
		Set: map[string]string{shared.BucketURL: b.URL, shared.Tiering: "true"}, DryRun: true,
	}
	if err := s.change(ctx, change); err != nil {
		return trial, err
	}
	im := s.o.Node.Image()
	trial.Moves, err = s.checkMove(ctx, &p)
	if err != nil {
		return trial, err
	}
	if !b.New {
		p.Dir = s.o.BucketDir()
	}
	for _, broker := range im.Brokers() {
		p.Brokers = append(p.Brokers, broker.ID)
	}
	trial.Nodes = p.Brokers
	err = s.probeAll(ctx, s.nodeIDs(), p, stepWrite)
	if err == nil {
		err = s.probeAll(ctx, p.Brokers, p, stepRead)
	}
	p.Step = stepDelete
	deletions := control.ToBrokers[control.None](ctx, s.o.Control, p.Brokers, probeNode, p)
	for _, reply := range deletions {
		if reply.Err != nil {
			trial.CannotDelete = append(trial.CannotDelete, reply.Broker)
		}
	}
	if err != nil {
		return trial, refusef("Nothing has changed, because not every node can use the bucket. %s",
			textOf(err))
	}
	if b.DryRun {
		return trial, nil
	}
	if err := s.probeAll(ctx, s.nodeIDs(), p, stepStore); err != nil {
		return trial, refusef("Not every node has stored the secrets, so run this again. %s",
			textOf(err))
	}
	change.DryRun = false
	return trial, s.change(ctx, change)
}

// probeAll runs a step on some nodes. Its error has a sentence for each cause.
func (s *Service) probeAll(ctx context.Context, ids []int32, p probe, step string) error {
	p.Step = step
	var causes []string
	nodes := map[string][]string{}
	for _, reply := range control.ToBrokers[control.None](ctx, s.o.Control, ids, probeNode, p) {
		if reply.Err == nil {
			continue
		}
		cause := textOf(reply.Err)
		if !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
		nodes[cause] = append(nodes[cause], strconv.Itoa(int(reply.Broker)))
	}
	for i, cause := range causes {
		causes[i] = "Node " + strings.Join(nodes[cause], ", ") + ": " + cause + "."
	}
	if causes != nil {
		return refusef("%s", strings.Join(causes, " "))
	}
	return nil
}
