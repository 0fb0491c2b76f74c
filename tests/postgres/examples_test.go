//go:build postgres

package postgres

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"oncelog/internal/testenv"
	"oncelog/tests/brokertest"
)

const example = "../../examples/orders/"

func TestOrdersInGo(t *testing.T) {
	program, err := brokertest.Build("oncelog/examples/orders", t.TempDir())
	must(t, err)
	newOrdersSite(t).checkOrders(program)
}

func TestOrdersInPython(t *testing.T) {
	python := os.Getenv("PYTHON")
	if python == "" {
		t.Skip("PYTHON does not name an interpreter with the example's requirements")
	}
	s := newOrdersSite(t)
	s.createOutbox()
	s.launch()
	s.checkOrders(python, example+"orders.py")
}

func newOrdersSite(t *testing.T) *site {
	brokertest.NeedOwn(t)
	s := newSite(t, withTwoPhase, "create.topics=orders:1,payments:1",
		"group.initial.rebalance.delay.ms=0")
	schema, err := os.ReadFile(example + "schema.sql")
	must(t, err)
	s.exec(string(schema))
	return s
}

// checkOrders makes the payment service read every order twice.
func (s *site) checkOrders(program ...string) {
	launch := func(args string) *process {
		cmd := exec.Command(program[0], slices.Concat(program[1:], strings.Fields(args))...)
		cmd.Env = s.oncelog().Env
		return start(s.t, cmd)
	}
	finish := func(p *process, success bool) {
		testenv.WaitFor(s.t, patience, "the example's end", p.exited)
		if p.ProcessState.Success() != success {
			s.t.Fatalf("%v has ended with %v", p.Args, p.ProcessState)
		}
	}
	finish(launch("place 7 1999"), true)
	finish(launch("place 7 1"), false) // the id is taken
	finish(launch("place 8 9000"), true)
	service := launch("pay")
	s.read("payments", 2)
	service.signal(os.Interrupt)
	finish(service, true)
	finish(start(s.t, s.oncelog("kafka-consumer-groups", "--delete", "--group", "payments")), true)
	finish(launch("place 9 1"), true)
	launch("pay")
	for topic, want := range map[string]string{
		"orders": " 7=1999 8=9000 9=1", "payments": " 7=paid 8=declined 9=paid",
	} {
		got := ""
		for _, r := range s.read(topic, 3) {
			got += " " + string(r.Key) + "=" + string(r.Value)
		}
		if got != want {
			s.t.Errorf("%s has%s", topic, got)
		}
	}
	if cents := s.number(`SELECT cents FROM account`); cents != 3000 {
		s.t.Errorf("the account has %d cents", cents)
	}
}
