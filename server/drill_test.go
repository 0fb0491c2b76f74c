package server

import (
	"testing"

	"oncelog/config"
)

func TestAddressLeadsToAListener(t *testing.T) {
	for _, c := range []struct {
		address, bound string
		want           bool
	}{
		{"127.0.0.1:9092", "127.0.0.1", true},
		{"127.0.0.1:9093", "127.0.0.1", false},
		{"127.0.0.2:9092", "127.0.0.1", false},
		{"localhost:9092", "127.0.0.1", true},
		{"127.0.0.1:9092", "localhost", true},
		{"127.0.0.2:9092", "", true},
		{"127.0.0.2:9092", "0.0.0.0", true},
		{"192.0.2.77:9092", "", false},
	} {
		if leadsTo(t.Context(), c.address, config.Listener{Host: c.bound, Port: 9092}) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
