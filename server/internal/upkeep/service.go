package upkeep

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/config"
	"oncelog/internal/vfs"
	"oncelog/network"
	"oncelog/protocol/report"
	"oncelog/security/access"
	"oncelog/server/internal/control"
	"oncelog/server/internal/handler"
)

// The operations that only nodes send.
var (
	describeNode   = control.Query("node-settings")
	tryNode        = control.Query("node-trial")
	restartNode    = control.Command("node-restart")
	probeNode      = control.Command("node-bucket")
	commitSettings = control.Command("settings-commit")
	leaseRestarts  = control.Command("restart-lease")
)

// A Process is the program that runs a node. Its functions are called concurrently.
type Process struct {
	Shared map[string]string // the shared settings with which the node has started
	// Load returns the settings with which the node would start now, given the shared ones.
	Load func(shared map[string]string) (*config.Broker, error)
	// Installed returns the release of the program's file, or "" if that is the running one.
	Installed func(context.Context) string
	// Check returns why the installed program would not start.
	Check func(context.Context) error
	// Restart makes the node stop soon, and the installed program start. It does not block.
	Restart func() error
}

// Options connect a Service to its node.
type Options struct {
	Node    *handler.Node
	Static  *config.Broker // without the dynamic settings
	FS      vfs.FS
	Control control.Client
	Process *Process // nil if the node is embedded in another program
	Version string
	Ready   func() bool
	// Secured means that "oncelog secure" has set the node up, and that it admits no open client.
	Secured bool
	// BucketDir returns the cluster's directory in its bucket, or "" if it has written nothing.
	BucketDir func() string
}

// A Service is one node's part in the upkeep.
type Service struct {
	o       Options
	started time.Time
	lease   lease

	copying sync.Mutex        // serializes the writes of the file, and guards copied
	copied  map[string]string // what the file has
}

// New returns the service of a node that starts now.
func New(o Options) *Service {
	s := &Service{o: o, started: time.Now().UTC().Round(0)}
	if o.Process != nil {
		s.copied = o.Process.Shared
	}
	return s
}

// Operations returns the rows of the service.
func (s *Service) Operations() []control.Row {
	const (
		alter  = control.Alter
		nodes  = control.Nodes
		broker = control.OnBroker
		reads  = kmsg.ACLOperationDescribeConfigs
		alters = kmsg.ACLOperationAlter
	)
	return []control.Row{
		control.Handle(control.Report(report.KindSettings), control.Describe, broker, s.Describe,
			nil),
		control.Handle(control.Command(report.OpSettings), alter, broker, s.Change, auditChange),
		control.Handle(control.Command(report.OpRestart), alter, broker, s.Restart, auditRestart),
		control.Handle(control.Command(report.OpSetup), alter, broker, s.SetUpBucket, auditSetup),

		control.Handle(describeNode, nodes, control.OnNode, fromNode(s, reads, s.describe), nil),
		control.Handle(tryNode, nodes, control.OnNode, fromNode(s, alters, s.try), nil),
		control.Handle(restartNode, nodes, control.OnNode, fromNode(s, alters, s.restart), nil),
		control.Handle(probeNode, nodes, control.OnNode, fromNode(s, alters, s.probe), nil),
		control.Handle(commitSettings, nodes, control.OnController, s.commit, nil),
		control.Handle(leaseRestarts, nodes, control.OnController, s.grantLease, nil),
	}
}

// fromNode asks of a calling node the right that its client has needed. CLUSTER_ACTION is not
// enough, because a mirror's login may have that.
func fromNode[Req, Result any](
	s *Service, right kmsg.ACLOperation, serve func(context.Context, Req) (Result, error),
) func(context.Context, *network.Request, Req) (Result, error) {
	return func(ctx context.Context, r *network.Request, req Req) (none Result, _ error) {
		if r != nil && !s.o.Node.Guard.Authorized(r, right, access.Cluster) {
			return none, handler.WithMessage(kerr.ClusterAuthorizationFailed,
				"the login of the nodes needs %s on the cluster", right)
		}
		return serve(ctx, req)
	}
}

func refusef(format string, args ...any) error {
	return handler.WithMessage(kerr.InvalidRequest, format, args...)
}

var errEmbedded = refusef("it runs inside another program, which has its settings")

// nodeIDs returns the brokers and the other members of the quorum, sorted.
func (s *Service) nodeIDs() []int32 {
	return s.o.Node.Metadata.Load().NodeIDs()
}

// isEarlier reports whether a node has failed because it lacks an operation.
func isEarlier(err error) bool {
	return errors.Is(err, kerr.UnsupportedVersion) || errors.Is(err, report.ErrUnsupported)
}

// textOf returns an error as a part of a sentence about its node.
func textOf(err error) string {
	if isEarlier(err) {
		return "it runs an earlier release: upgrade it"
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "it does not answer"
	}
	if m, ok := errors.AsType[*handler.MessageError](err); ok {
		return m.Message
	}
	return fmt.Sprint(err)
}
