package report

// OpenTransactions is the kind of [Transactions]. It takes no name.
const OpenTransactions Kind = "transactions"

// Transactions locates the open transactions on a node. Kafka's APIs would need a row for each
// partition, and hide the existence of transactions that the caller may not describe.
type Transactions struct {
	// Unstable holds, by topic, the partitions that the node leads and whose last stable offset is
	// below the high watermark. It omits the topics that the caller may not describe.
	Unstable map[string][]int32 `json:"unstable"`
	// Producers are the IDs of the producers whose transactions are open or ending in Shards.
	Producers []int64 `json:"producers"`
	// Shards are the partitions of __transaction_state that the node coordinates, of ShardCount.
	Shards     []int32 `json:"shards"`
	ShardCount int     `json:"shardCount"`
}
