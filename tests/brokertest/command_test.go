package brokertest_test

import (
	"encoding/json"
	"testing"
	"time"

	"oncelog/tests/brokertest"
)

func TestProgressIsNotPartOfJSON(t *testing.T) {
	b := brokertest.StartIn(t, t.TempDir(), "transaction.state.log.num.partitions=1")
	c := brokertest.Command{
		Line: "bench --duration 20ms --megabytes 1 --json", Timeout: time.Minute,
		Args: []string{"--bootstrap-server", b.Addr()},
	}
	if out, err := c.Try(t, 0); err != nil || !json.Valid([]byte(out)) {
		t.Errorf("%v, want JSON:\n%s", err, out)
	}
}
