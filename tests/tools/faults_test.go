package tools

import (
	"net/http"
	"strings"
	"testing"

	"oncelog/tests/brokertest"
)

// startFaulty starts a broker that has the topic t and one fault rule.
func startFaulty(t *testing.T, rule string) *shell {
	brokertest.NeedOwn(t)
	b, s := startBroker(t, "test.faults.enable=true")
	s.expect("topics --create --topic t >/dev/null", "")
	resp, err := http.Post(b.URL()+"/faults", "application/json", strings.NewReader(rule))
	must(t, err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatal(resp.Status)
	}
	return s
}

func TestProducerWaitsForAResponseBeyondMaxBlock(t *testing.T) {
	s := startFaulty(t, `{"api":"Produce","delay":"3500ms"}`)
	s.expect("echo x | producer --topic t --max-block-ms 1000", "")
}

func TestProducerStopsRetrying(t *testing.T) {
	for _, api := range []string{"Produce", "InitProducerId"} {
		t.Run(api, func(t *testing.T) {
			s := startFaulty(t, `{"api":"`+api+`","error":"REQUEST_TIMED_OUT","count":-1}`)
			s.expect("echo x | producer --topic t --max-block-ms 1000 2>&1 | "+
				"grep -c 'Timed out after 3s'", "1\n")
		})
	}
}

func TestProducerFailsIfTheBrokerHasLostRecords(t *testing.T) {
	s := startFaulty(t, `{"api":"Produce","error":"OUT_OF_ORDER_SEQUENCE_NUMBER"}`)
	s.expect("echo x | producer --topic t", "[exit status 1]\n")
}

// The broker has responded, so the timeout is not a failure.
func TestShareConsumerTimesOutWithoutACoordinator(t *testing.T) {
	s := startFaulty(t, `{"api":"FindCoordinator","error":"COORDINATOR_NOT_AVAILABLE","count":-1}`)
	s.expect("share_consumer --topic t --timeout-ms 2000", "")
}
