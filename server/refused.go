package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"oncelog/cluster"
	"oncelog/cluster/quorum"
	"oncelog/internal/refusal"
	"oncelog/logdir"
)

// ErrRefused matches the failure of a node that must not run from its directory. The failure is
// stored beside the metadata, and every start returns it until the node has joined again.
var ErrRefused = refusal.ErrRefused

var errEmptied = errors.New("this directory is new")

// asRefusal returns the refusal for a fatal error that must outlast the process, or nil.
func (e *env) asRefusal(err error) *refusal.Error {
	if r, ok := errors.AsType[*refusal.Error](err); ok {
		return r
	}
	var advice string
	switch {
	case errors.Is(err, quorum.ErrClone):
		advice = `to add this machine to the cluster, run "oncelog join TOKEN" here; to put it ` +
			"in the place of node %d, stop that for good and delete %s"
	case errors.Is(err, quorum.ErrForked):
		advice = `to keep this node's metadata, run "oncelog cluster recover" here; to keep the ` +
			`cluster's, run "oncelog join TOKEN --replace %d" here; or bring back the newer ` +
			"disks of the others, and delete %s"
	case errors.Is(err, quorum.ErrSecondCluster):
		advice = "bring back the disk of node %d, or see \"The majority is lost\" in " +
			"troubleshooting.md; to keep the new cluster, stop the earlier one and delete %s"
	default:
		return nil
	}
	advice = fmt.Sprintf(advice, e.node.NodeID, e.refusalFile())
	return &refusal.Error{Reason: fmt.Errorf("%w: %s", err, advice)}
}

func (e *env) refusalFile() string {
	return filepath.Join(e.opts.Config.MetadataHome(), refusal.File)
}

// storeRefusal returns err unchanged unless it is a refusal. Then it turns the clients away, and
// stores the first one durably.
func (e *env) storeRefusal(err error) error {
	r := e.asRefusal(err)
	if r == nil {
		return err
	}
	e.refusing.Do(func() {
		e.turnAway()
		if r.RanAlone {
			r.Reason = e.withTopics(r.Reason)
		}
		e.refused = r
		if err := refusal.Write(e.opts.FS, e.opts.Config.MetadataHome(), r); err != nil {
			e.refused = fmt.Errorf("%w (the file cannot be written: %v)", r, err)
		}
	})
	return e.refused
}

// withTopics adds the topics of a node that ran alone to the reason for its refusal.
func (e *env) withTopics(reason error) error {
	topics := refusal.DescribeTopics(e.opts.FS, e.opts.Config.LogDirs())
	if topics == "" {
		return reason
	}
	return fmt.Errorf("%w; %s, which a join sets aside", reason, topics)
}

// closeToClients ends the service without waiting for Stop.
func (f *frontend) closeToClients() {
	for _, l := range f.node.Listeners {
		l.Close()
	}
	f.network.Disconnect()
}

// checkNeverMember refuses a single node without metadata whose log directories are a member's.
// Only a member writes a boot marker.
func (s *storage) checkNeverMember(context.Context) error {
	cfg := s.opts.Config
	for _, dir := range cfg.LogDirs() {
		if !logdir.HasBootMarker(s.opts.FS, dir) || s.dirs.customStores {
			continue
		}
		if has, err := cluster.HasMetadata(MetadataDir(cfg)); has || err != nil {
			return err
		}
		p, err := logdir.ReadProperties(s.opts.FS, dir)
		if err != nil {
			continue // opening the directory reports the error
		}
		return &refusal.Error{ClusterID: p.ClusterID, NodeID: p.NodeID, Reason: fmt.Errorf(
			`%s belongs to node %d of cluster %s, but %s has no metadata: bring that back and `+
				`delete %s, or get a token with "oncelog invite" on another node and run `+
				`"oncelog join TOKEN --replace %[2]d" here`,
			dir, p.NodeID, p.ClusterID, cfg.MetadataHome(), s.refusalFile())}
	}
	return nil
}
