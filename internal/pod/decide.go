package pod

import (
	"fmt"
	"slices"
	"time"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const (
	// stopTime is what a node gets for a clean stop before Kubernetes kills it.
	stopTime = 2 * time.Minute
	// outageTime is how long a cluster must lack a controller to count as down. An update may be
	// the cure then.
	outageTime = time.Minute
	// replaceTime is how long a StatefulSet may be absent while a tool replaces it by force.
	replaceTime = 15 * time.Second

	stopCommand = "kubectl exec POD -- bash -c 'kill -INT 1'"
)

// A Release is what Kubernetes has last said about a pod and its StatefulSet. It is immutable.
type Release struct {
	Known    bool // the other fields are zero unless Kubernetes has answered
	Replicas int  // 0 also if the StatefulSet is gone
	// Absent is when the StatefulSet or the service was first found missing, or zero.
	Absent time.Time
	// Asked is when the request for this answer began.
	Asked time.Time
	// Deadline is when Kubernetes kills the pod. It is zero unless the pod is being deleted.
	Deadline time.Time
	// Flaw is why the pod's successor would refuse its settings or must not have them, or nil.
	Flaw error
	// Disowned means that the StatefulSet has replaced the one that has made the pod.
	Disowned bool
	// Orphaned means that the StatefulSet is deleted without its pods. Replicas is its last value.
	Orphaned bool
	// Uninstalled means that the service is gone, and so is the StatefulSet or the pod's role.
	Uninstalled bool
	// Before names a pod that must be replaced before this one, or is empty.
	Before string
	// AcceptsDeletion allows the changes of settings that may delete records.
	AcceptsDeletion bool
	// Installation is the UID of the StatefulSet, which only a new installation changes.
	Installation string
	// Outdated means that the pod has other settings or variables than the StatefulSet gives now.
	// AcceptsDeletion is not meant for those.
	Outdated bool
	// AcceptedReturn is the value acceptReturn; see Mark.Code.
	AcceptedReturn string
	// SetsLogins allows a declaration to bring back what an operator may have ended.
	SetsLogins bool
	// EarlierLimits has the retention of the v0.5.0 chart that helm has replaced, or is nil.
	EarlierLimits map[string]string
	// EarlierPods has the UIDs of the pods that ran with those limits then.
	EarlierPods []string
	// Declared is the digest of the release's declaration, or empty.
	Declared string
}

// Facts are what a pod knows after the signal to stop.
type Facts struct {
	Self    int32
	Now     time.Time
	Release Release
	// Current means that Release is from after the signal.
	Current bool
	Nodes   []report.ManagedNode // nil unless a controller answers
	// Silence is the time since the signal, or since the node has last known a controller.
	Silence time.Duration
	Failure error // why Nodes is nil although the node is ready
}

// An Action is what a pod does next.
type Action int

// The actions.
const (
	Wait     Action = iota
	Stop            // at once
	TakeTurn        // and stop if the cluster can still spare the node
	Remove          // the nodes that the StatefulSet no longer counts
)

// IsSurplus reports whether the StatefulSet will not replace the pod with a number.
func (r Release) IsSurplus(id int32) bool { return r.Known && int(id) >= r.Replicas }

// Decide returns the next action of a pod that was told to stop, and the reason. It is pure.
func Decide(f Facts) (Action, string) {
	r := f.Release
	self := (&report.Management{Nodes: f.Nodes}).Node(f.Self)
	switch {
	case !r.Absent.IsZero() && r.Asked.Sub(r.Absent) < replaceTime: // Only answers count.
		return Wait, "the StatefulSet is gone, and may be replaced"
	case r.Uninstalled && f.Current, !r.Uninstalled && r.Known && r.Replicas == 0:
		return Stop, "the whole cluster stops"
	case f.Current && r.Deadline.IsZero():
		return Stop, "only the container stops, as after a failed probe or with its machine"
	case !r.Deadline.IsZero() && r.Deadline.Sub(f.Now) <= stopTime:
		return Stop, "the pod's grace period ends"
	case !f.Current:
		return Wait, "Kubernetes does not say whether a pod will replace this one; check its " +
			"role, or stop it with: " + stopCommand
	case r.IsSurplus(f.Self):
		return decideSurplus(f, self)
	case r.Orphaned:
		return Wait, "no StatefulSet would replace this pod; create it again, or stop this pod " +
			"with: " + stopCommand
	case r.Flaw != nil:
		return Wait, fmt.Sprintf("the next pod would refuse its settings: %v; correct them, or "+
			"roll the release back", r.Flaw)
	case r.Before != "":
		return Wait, fmt.Sprintf("the StatefulSet is a new one, and replaces %s first", r.Before)
	case f.Failure != nil:
		return Wait, fmt.Sprintf("the node serves, but this pod cannot ask it: %v", f.Failure)
	case f.Nodes == nil && f.Silence >= outageTime:
		return Stop, "the cluster has no controller, with or without this node"
	case f.Nodes == nil:
		return Wait, "no controller answers"
	case self == nil || !self.Up && !self.Voter:
		return Stop, "the node does not serve"
	}
	if why := whyNeeded(f.Nodes, self, r); why != "" {
		return Wait, why
	}
	voters := slices.DeleteFunc(slices.Clone(f.Nodes),
		func(n report.ManagedNode) bool { return !n.Voter })
	if self.Voter && len(voters) < 3 && len(f.Nodes) >= 3 {
		return Wait, `the other voters are no majority; without the balancer, add some with ` +
			`"oncelog cluster add-voter"`
	}
	if self.Sole > 0 {
		return Wait, `partitions need its copy; "oncelog cluster balance" shows what their new ` +
			"replicas wait for"
	}
	return TakeTurn, "the other nodes are in sync"
}

func decideSurplus(f Facts, self *report.ManagedNode) (Action, string) {
	switch {
	case f.Nodes == nil:
		return Wait, "no controller answers, so the node cannot be removed"
	case self == nil:
		return Stop, "the node has been removed"
	case self.State != report.NodeRemoving:
		return Remove, fmt.Sprintf("the StatefulSet has %s",
			prose.Count(f.Release.Replicas, "replica"))
	}
	return Wait, "its replicas move to other nodes"
}

// whyNeeded returns why the other nodes cannot do without one, or "".
func whyNeeded(nodes []report.ManagedNode, self *report.ManagedNode, r Release) string {
	const advice = "; if its pod needs this update, delete that pod"
	for _, n := range nodes {
		switch {
		case n.ID == self.ID, !n.Voter && n.Replicas == 0:
		case !n.Up && r.Disowned && n.ID > self.ID: // Pods are created from the lowest number on.
			return fmt.Sprintf("node %d is down, and the new StatefulSet may create its pod only "+
				"after this one; roll a bad release back, and if you accept an outage, stop "+
				"this one with: %s", n.ID, stopCommand)
		case !n.Up && r.Disowned:
			return fmt.Sprintf("node %d is down%s; if it has none, annotate the StatefulSet, "+
				"which then creates one", n.ID, advice)
		case !n.Up:
			return fmt.Sprintf("node %d is down%s", n.ID, advice)
		case n.Suspect && !self.Suspect: // Its idle replicas stay in sync, but take no writes.
			return fmt.Sprintf("node %d is suspect%s", n.ID, advice)
		}
	}
	for _, n := range nodes {
		if n.ID != self.ID && n.Lagging > 0 {
			return fmt.Sprintf("node %d has replicas out of sync", n.ID)
		}
	}
	return ""
}

// CheckPods returns an error if the cluster has nodes for which no pod will come. nodes are sorted.
func CheckPods(r Release, nodes []survey.Node) error {
	var missing []int32
	for _, n := range nodes {
		if n.Fenced && r.Replicas > 0 && r.IsSurplus(n.ID) {
			missing = append(missing, n.ID)
		}
	}
	if missing == nil {
		return nil
	}
	return fmt.Errorf(`the cluster has no pod for %s: set replicas to %d, or only if those `+
		`volumes are lost, run "oncelog cluster scale %d"`,
		survey.NodeList(missing), nodes[len(nodes)-1].ID+1, r.Replicas)
}
