package tools

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/internal/kclient"
	"oncelog/internal/request"
	"oncelog/protocol"
)

const quorumHelp = `Usage: kafka-metadata-quorum --bootstrap-server HOST:PORT COMMAND [OPTION]...

Commands:
  describe                       print the voters and observers
  add-controller                 make a controller a voter; --command-config
                                 is its own properties file
  remove-controller              make a voter an observer

Options of describe:
  --status                       print a summary of the quorum
  --replication                  print the progress of each node
  --human-readable               with --replication: ages instead of timestamps

Options of add-controller and remove-controller:
  --dry-run                      print the change, but do not make it
  -i, --controller-id N          the voter to remove
  -d, --controller-directory-id ID
                                 its directory id, as describe prints it
  --unregister                   also remove its registration as a controller
` + commonHelp

type (
	quorumState  = kmsg.DescribeQuorumResponseTopicPartition
	replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState
)

// describeQuorum returns a quorum that has a leader. It retries during an election.
func describeQuorum(
	ctx context.Context, c *kclient.Client,
) (q quorumState, nodes []kmsg.DescribeQuorumResponseNode, err error) {
	err = c.Retry(ctx, func() error {
		resp, err := request.DescribeQuorum().RequestWith(ctx, c)
		if err != nil {
			return err
		}
		nodes = resp.Nodes
		q, _, err = request.Quorum(resp, kclient.CodeError)
		return err
	})
	return q, nodes, err
}

func runQuorum(ctx context.Context, c *command) error {
	switch action := strings.Join(c.args, ""); action {
	case "describe":
		return printQuorum(ctx, c)
	case "add-controller":
		return addController(ctx, c)
	case "remove-controller":
		return removeController(ctx, c)
	default:
		return usagef("invalid choice: '%s' (choose from 'describe', 'add-controller', "+
			"'remove-controller')", action)
	}
}

func printQuorum(ctx context.Context, c *command) error {
	if len(c.among("status replication")) != 1 {
		return usagef(
			"One of --status or --replication must be specified with describe sub-command")
	}
	err := cmp.Or(c.exclusive("human-readable status"),
		c.allowOnly("describe", "status replication human-readable"),
		c.connect(kclient.QueryTimeout))
	if err != nil {
		return err
	}
	q, nodes, err := describeQuorum(ctx, c.Client)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(q.CurrentVoters,
		func(r replicaState) bool { return r.ReplicaID == q.LeaderID })
	leader := q.CurrentVoters[i]
	if c.has("replication") {
		printReplication(c, leader, slices.Delete(q.CurrentVoters, i, i+1), q.Observers)
		return nil
	}
	meta, err := c.Metadata(ctx, kclient.NamedTopics())
	if err != nil {
		return err
	}
	last := slices.MinFunc(q.CurrentVoters, func(a, b replicaState) int {
		return cmp.Compare(a.LogEndOffset, b.LogEndOffset)
	})
	lagMillis := leader.LastCaughtUpTimestamp - last.LastCaughtUpTimestamp
	if last.ReplicaID != leader.ReplicaID && last.LastCaughtUpTimestamp < 0 {
		lagMillis = -1
	}
	c.printTable(" ", []column{{"ClusterId:", 23}, {orNull(meta.ClusterID), 0}}, [][]any{
		{"LeaderId:", q.LeaderID},
		{"LeaderEpoch:", q.LeaderEpoch},
		{"HighWatermark:", q.HighWatermark},
		{"MaxFollowerLag:", leader.LogEndOffset - last.LogEndOffset},
		{"MaxFollowerLagTimeMs:", lagMillis},
		{"CurrentVoters:", formatReplicas(q.CurrentVoters, nodes)},
		{"CurrentObservers:", formatReplicas(q.Observers, nodes)},
	})
	return nil
}

func formatReplicas(replicas []replicaState, nodes []kmsg.DescribeQuorumResponseNode) string {
	return "[" + strings.Join(mapSlice(replicas, func(r replicaState) string {
		text := fmt.Sprintf(`{"id": %d`, r.ReplicaID)
		if r.ReplicaDirectoryID != [16]byte{} {
			text += fmt.Sprintf(`, "directoryId": "%s"`, protocol.UUID(r.ReplicaDirectoryID))
		}
		for _, n := range nodes {
			if n.NodeID == r.ReplicaID && len(n.Listeners) > 0 {
				endpoints := mapSlice(n.Listeners,
					func(l controllerListener) string { return strconv.Quote(listenerURL(l)) })
				text += `, "endpoints": [` + strings.Join(endpoints, ", ") + "]"
			}
		}
		return text + "}"
	}), ", ") + "]"
}

func printReplication(c *command, leader replicaState, followers, observers []replicaState) {
	when := func(timestamp int64) any {
		if timestamp >= 0 && c.has("human-readable") {
			return fmt.Sprint(time.Now().UnixMilli()-timestamp, " ms ago")
		}
		return timestamp
	}
	var rows [][]any
	add := func(status string, replicas ...replicaState) {
		for _, r := range replicas {
			rows = append(rows, []any{
				r.ReplicaID, protocol.UUID(r.ReplicaDirectoryID), r.LogEndOffset,
				leader.LogEndOffset - r.LogEndOffset, when(r.LastFetchTimestamp),
				when(r.LastCaughtUpTimestamp), status,
			})
		}
	}
	add("Leader", leader)
	add("Follower", followers...)
	add("Observer", observers...)
	c.printTable("\t", []column{
		{"NodeId", 1},
		{"DirectoryId", 1},
		{"LogEndOffset", 1},
		{"Lag", 1},
		{"LastFetchTimestamp", 1},
		{"LastCaughtUpTimestamp", 1},
		{"Status", 1},
		{},
	}, rows)
}
