package setup

import (
	"testing"

	"oncelog/protocol/report"
	"oncelog/survey"
)

func TestClientsGetThreeBrokersThatStay(t *testing.T) {
	draining := []report.ManagedNode{{ID: 2, State: report.NodeDraining}}
	for _, c := range []struct {
		self   int32
		states []report.ManagedNode
		want   string
	}{
		{5, nil, "e:5,b:2,[::3]:3"},
		{2, draining, "[::3]:3,d:4,e:5"},
	} {
		brokers := []survey.Node{
			{ID: 1, Host: "a", Port: 1, Fenced: true}, {ID: 2, Host: "b", Port: 2},
			{ID: 3, Host: "::3", Port: 3}, {ID: 4, Host: "d", Port: 4}, {ID: 5, Host: "e", Port: 5},
		}
		if got := chooseBrokers(brokers, c.states, c.self); got != c.want {
			t.Errorf("on node %d: got %s, want %s", c.self, got, c.want)
		}
	}
}
