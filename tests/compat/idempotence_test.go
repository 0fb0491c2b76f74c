package compat

import (
	"fmt"

	"oncelog/idempotence"
)

func Example_idempotence() {
	table := idempotence.New()
	header := batch("a", "b").Header()
	table.Apply(&header, 1)
	verdict := must(table.Check(&header, idempotence.Check{}))
	entries := must(idempotence.ParseSnapshot(table.AppendSnapshot(nil)))
	fmt.Println(verdict.Duplicate, entries[0].ProducerID, entries[0].LastSequence)
	// Output: true 7 1
}
