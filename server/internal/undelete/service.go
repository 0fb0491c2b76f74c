package undelete

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"oncelog/cluster"
	"oncelog/internal/sleep"
	"oncelog/network"
	"oncelog/partition"
	"oncelog/protocol"
	"oncelog/protocol/report"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// The operations that a broker sends to the other brokers and to the controller.
var (
	Poll          = control.Query("deleted-poll")
	Apply         = control.Command("undelete-apply")
	ApplyPurge    = control.Command("purge-apply")
	RecordOutcome = control.Command("record-outcome")
)

// Options configure a Service. All fields are required.
type Options struct {
	Node         *handler.Node
	Control      control.Client
	Coordinators *handler.Coordinators
	// Replicas returns nil until the log directories are open.
	Replicas func() *partition.LogDirs
	// AwaitApplied blocks until the replicas follow the image with an index.
	AwaitApplied func(ctx context.Context, index int64) error
	// Crowded returns the log directories that have no room for deleted topics.
	Crowded    func() []*partition.LogDir
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// A Service is one broker's part in keeping deleted topics.
type Service struct {
	opts    Options
	node    *handler.Node
	metrics *metrics

	cancel  context.CancelFunc
	running sync.WaitGroup
}

// New returns a service that purges nothing on its own until Start.
func New(o Options) *Service {
	return &Service{opts: o, node: o.Node, metrics: newMetrics(o.Registerer)}
}

func refuse(format string, args ...any) error {
	return handler.WithMessage(kerr.InvalidRequest, format, args...)
}

var errUnknown = refuse("the cluster keeps no such deleted topic: it has expired, has been " +
	"purged or undeleted, or was given up for disk space")

func parseID(text string) (protocol.UUID, error) {
	id, err := protocol.ParseUUID(text)
	if err != nil || id.IsZero() {
		return id, refuse("%.60q is not the id of a topic", text)
	}
	return id, nil
}

// image returns the metadata as of the call, or a later one.
func (s *Service) image(ctx context.Context) (*cluster.Image, error) {
	if err := s.node.Barrier(ctx); err != nil {
		return nil, handler.WithMessage(kerr.RequestTimedOut,
			"the controller does not answer: %v", err)
	}
	return s.node.Image(), nil
}

// List returns report.KindDeletedTopics, without the topics that the client may not describe.
func (s *Service) List(
	ctx context.Context, r *network.Request, _ string,
) (list report.DeletedTopics, err error) {
	list.RetentionMillis = s.node.Config().Int(cluster.DeletedRetention)
	list.Topics = []report.DeletedTopic{}
	im, err := s.image(ctx)
	if err != nil || im.NumDeletedTopics() == 0 {
		return list, err
	}
	found := s.poll(ctx, im, pollRequest{Index: im.Index})
	topics := slices.SortedStableFunc(im.DeletedTopics(), func(a, b *cluster.DeletedTopic) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Index, b.Index))
	})
	for _, t := range topics {
		if s.node.Guard.Hides(r, t.Name) {
			continue
		}
		plan := im.PlanUndelete(t, found.copies[t.ID])
		row := report.DeletedTopic{
			Name: t.Name, ID: t.ID.String(), Partitions: len(t.Partitions), Deleted: t.Deleted,
			Expires: t.Expires, Bytes: plan.Bytes, Gaps: plan.Gaps,
		}
		for _, c := range found.copies[t.ID] {
			row.DiskBytes += c.Bytes
		}
		list.Topics = append(list.Topics, row)
	}
	return list, nil
}

// AuditUndelete describes a request of report.OpUndelete for the audit log.
func AuditUndelete(req report.UndeleteRequest) control.Audit {
	return control.Audit{Kind: "topic", Name: req.As, Details: []any{
		"id", req.ID, "partial", req.Partial, "dryRun", req.DryRun,
	}}
}

// Undelete serves report.OpUndelete. It does not wait for the transactions that it reports.
func (s *Service) Undelete(
	ctx context.Context, _ *network.Request, req report.UndeleteRequest,
) (u report.Undeletion, err error) {
	id, err := parseID(req.ID)
	if err != nil {
		return u, err
	}
	im, err := s.image(ctx)
	if err != nil {
		return u, err
	}
	order := cluster.UndeleteOrder{TopicID: id, As: req.As, Partial: req.Partial}
	order.KeepRecords = req.KeepRecords
	var awaited []string
	if t := im.DeletedTopic(id); t != nil {
		found := s.poll(ctx, im, pollRequest{Index: im.Index, TopicID: t.ID, Transactions: true})
		order.Index = t.Index
		order.Copies = found.copies[t.ID]
		awaited = found.awaited(im, t)
	} else if im.Undeleted(id) == nil {
		return u, errUnknown
	}
	// A dry run still finds a name that is taken, before the operator waits in vain.
	order.DryRun = req.DryRun || awaited != nil
	u, err = control.ToController[report.Undeletion](ctx, s.opts.Control, Apply, order)
	switch {
	case err != nil:
	case u.Applied:
		s.opts.Logger.Info("undeleted a topic", "topic", u.Topic, "id", u.ID, "gaps", u.Gaps)
		// The response waits until this node serves the topic, as that of CreateTopics does.
		if im, err := s.image(ctx); err == nil {
			_ = s.opts.AwaitApplied(ctx, im.Index)
		}
	case awaited != nil:
		u.Awaited = awaited
		u.Gaps = im.PlanUndelete(im.DeletedTopic(id), order.Copies).Gaps
	}
	return u, err
}

// AuditPurge describes a request of report.OpPurge for the audit log.
func AuditPurge(req report.PurgeRequest) control.Audit {
	return control.Audit{Kind: "deleted topic", Name: req.ID}
}

// Purge serves report.OpPurge. It waits a while for the nodes to remove their files.
func (s *Service) Purge(
	ctx context.Context, _ *network.Request, req report.PurgeRequest,
) (p report.Purge, err error) {
	id, err := parseID(req.ID)
	if err != nil {
		return p, err
	}
	im, err := s.image(ctx)
	if err != nil {
		return p, err
	}
	order := cluster.PurgeOrder{TopicID: id}
	if t := im.DeletedTopic(id); t != nil {
		order.Index = t.Index
	}
	if err := s.purge(ctx, order); err != nil {
		return p, err
	}
	im, err = s.image(ctx)
	if err != nil {
		return p, err
	}
	const (
		patience = 5 * time.Second
		pause    = 50 * time.Millisecond
	)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cleared := map[int32]bool{}
	for removing := true; removing; removing = removing && sleep.For(ctx, pause) {
		removing = false
		found := s.poll(ctx, im, pollRequest{Index: im.Index, TopicID: id})
		for node, a := range found.answers {
			cleared[node] = !a.HasFiles
			removing = removing || a.HasFiles
		}
	}
	for _, b := range im.Brokers() {
		if !cleared[b.ID] {
			p.Remaining = append(p.Remaining, b.ID)
		}
	}
	return p, nil
}

// purge makes a deletion final, and removes this node's copies. It does not wait for the metadata,
// which a full disk may hold up.
func (s *Service) purge(ctx context.Context, o cluster.PurgeOrder) error {
	_, err := control.ToController[control.None](ctx, s.opts.Control, ApplyPurge, o)
	if err == nil {
		s.opts.Replicas().RemoveKept(func(k *partition.Kept) bool { return k.TopicID == o.TopicID })
	}
	return err
}

// Apply serves the operation [Apply] on the controller.
func (s *Service) Apply(
	ctx context.Context, _ *network.Request, o cluster.UndeleteOrder,
) (report.Undeletion, error) {
	return s.node.Metadata.Load().Undelete(ctx, o)
}

// ApplyPurge serves the operation [ApplyPurge] on the controller.
func (s *Service) ApplyPurge(
	ctx context.Context, _ *network.Request, o cluster.PurgeOrder,
) (control.None, error) {
	return control.None{}, s.node.Metadata.Load().Purge(ctx, o)
}
