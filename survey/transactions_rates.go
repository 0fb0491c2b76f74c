package survey

import (
	"context"
	"errors"
	"slices"
	"time"

	"oncelog/protocol/report"
)

// commitWindow is the period over which a rate is averaged.
const commitWindow = time.Minute

// TransactionRates are the transactions that ended each second, on average in the last minute.
type TransactionRates struct {
	Commits float64   `json:"commitsPerSecond"`
	Aborts  float64   `json:"abortsPerSecond"`
	Nodes   int       `json:"nodes"` // that are counted; without any, the rates are unknown
	Silent  []Silence `json:"silent,omitempty"`
}

var (
	errNotCounted = errors.New("it runs an earlier release, which does not report its commits")
	errNoSample   = errors.New("it has no sample of the last minute")
)

// MeasureTransactions returns the rates of all coordinators. It needs DESCRIBE on the cluster.
func MeasureTransactions(ctx context.Context, c Cluster) (sum TransactionRates, err error) {
	type counters struct {
		now     report.Traffic
		history []report.Traffic
	}
	nodes, silent, err := EachNode(ctx, c,
		func(ctx context.Context, node int32) (n counters, err error) {
			n.history, err = Report[[]report.Traffic](ctx, c, node, report.KindTrafficHistory, "")
			if err == nil {
				n.now, err = Report[report.Traffic](ctx, c, node, report.KindTraffic, "")
			}
			return n, err
		})
	for node, n := range nodes {
		if err := sum.add(n.now, n.history); err != nil {
			silent = append(silent, Silence{node, err.Error(), err})
		}
	}
	sum.Silent = MergeSilences(silent)
	return sum, err
}

// add counts from the node's start if that is within commitWindow, or else from its oldest sample
// that is.
func (sum *TransactionRates) add(now report.Traffic, history []report.Traffic) error {
	if now.Transactions == nil {
		return errNotCounted
	}
	start := report.Traffic{
		TimeMillis: now.Transactions.SinceMillis, Transactions: new(report.EndedTransactions),
	}
	for _, old := range slices.Concat([]report.Traffic{start}, history) {
		age := time.Duration(now.TimeMillis-old.TimeMillis) * time.Millisecond
		if age <= 0 || age > commitWindow || old.Transactions == nil {
			continue
		}
		commits := now.Transactions.Commits - old.Transactions.Commits
		aborts := now.Transactions.Aborts - old.Transactions.Aborts
		sum.Commits += float64(commits) / age.Seconds()
		sum.Aborts += float64(aborts) / age.Seconds()
		sum.Nodes++
		return nil
	}
	return errNoSample
}
