package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"oncelog/server/internal/handler"
)

// These functions estimate the encoded size of a result.

func sizeOfConfigs(configs []configResult) int {
	n := 0
	for i := range configs {
		c := &configs[i]
		n += 16 + len(c.Name) + handler.SizeOf(c.Value) + handler.SizeOf(c.Documentation)
		for j := range c.ConfigSynonyms {
			n += 8 + len(c.ConfigSynonyms[j].Name) + handler.SizeOf(c.ConfigSynonyms[j].Value)
		}
	}
	return n
}

func sizeOfTransaction(t *kmsg.DescribeTransactionsResponseTransactionState) int {
	n := 0
	for i := range t.Topics {
		n += 8 + len(t.Topics[i].Topic) + 4*len(t.Topics[i].Partitions)
	}
	return n
}
