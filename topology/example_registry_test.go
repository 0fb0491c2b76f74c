package topology_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"oncelog/topology"
	"oncelog/topology/topologytest"
)

// registryCodec reads and writes JSON behind the schema id of a schema registry.
type registryCodec[V any] struct {
	url     string
	writeID uint32   // registered before Run, because Encode must not block
	schemas sync.Map // by id
}

func (c *registryCodec[V]) Encode(v V) ([]byte, error) {
	body, err := json.Marshal(v)
	return append(binary.BigEndian.AppendUint32([]byte{0}, c.writeID), body...), err
}

func (c *registryCodec[V]) Decode(ctx context.Context, data []byte) (v V, _ error) {
	if len(data) < 5 || data[0] != 0 {
		return v, errors.New("it has no schema id")
	}
	// Avro or Protobuf would decode with this schema.
	if _, err := c.schema(ctx, binary.BigEndian.Uint32(data[1:])); err != nil {
		return v, err
	}
	err := json.Unmarshal(data[5:], &v)
	return v, err
}

func (c *registryCodec[V]) schema(ctx context.Context, id uint32) (string, error) {
	if known, ok := c.schemas.Load(id); ok {
		return known.(string), nil
	}
	req, err := http.NewRequestWithContext(ctx, "GET", fmt.Sprint(c.url, "/schemas/ids/", id), nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", fmt.Errorf("%w: %w", topology.ErrRetry, err)
	}
	defer resp.Body.Close()
	var found struct{ Schema string }
	switch err := json.NewDecoder(resp.Body).Decode(&found); {
	case resp.StatusCode == http.StatusNotFound: // the record is at fault
		return "", fmt.Errorf("there is no schema %d", id)
	case resp.StatusCode != http.StatusOK || err != nil:
		return "", fmt.Errorf("%w: the registry answers %s", topology.ErrRetry, resp.Status)
	}
	c.schemas.Store(id, found.Schema)
	return found.Schema, nil
}

func TestManualRegistryOutageMakesNoDeadLetter(t *testing.T) {
	var outage atomic.Int32
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case outage.Add(-1) >= 0:
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/schemas/ids/7":
			fmt.Fprint(w, `{"schema":"{}"}`)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer registry.Close()
	defer http.DefaultClient.CloseIdleConnections()
	topologytest.Run(t, func() *topology.Topology {
		t := topology.New("app", topology.Options{DeadLetters: true, Attempts: 1})
		in := orders.With(&registryCodec[Order]{url: registry.URL, writeID: 7})
		topology.Stage(t, "totals", in, sumOrders,
			func(tx *topology.Tx[int], sums map[string]int) error {
				tx.Put("ada", tx.Get("ada")+sums["ada"])
				return nil
			})
		return t
	}, func(d *topologytest.Driver) {
		outage.Store(20)
		for _, id := range []uint32{7, 8, 7} {
			d.Send(orders.With(&registryCodec[Order]{writeID: id}), "", Order{"ada", 1})
		}
		d.Drain()
		wantMap(t, topologytest.Table[int](d, "totals"), map[string]int{"ada": 2})
		if dead := d.DeadLetters("totals"); len(dead) != 1 {
			t.Errorf("dead-letter records are %v", dead)
		}
	})
}
