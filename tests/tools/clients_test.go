package tools

import (
	"fmt"
	"testing"

	"oncelog/tests/brokertest"
)

func TestClientsShowsWhoDidWhat(t *testing.T) {
	_, s := startBroker(t)
	s.preamble += fmt.Sprintf(`clients() { '%s' clients "$@" --bootstrap-server $B; }
		named() { sed -E "s/$P/p/g; s/[0-9ms]+ ago/lately/g" | tr -s ' '; }
		`, brokertest.Binary(t))
	s.expect(`set -e; exec >/dev/null 2>&1
		topics --create --topic $P --config max.message.bytes=200
		echo small | producer --topic $P --producer-property client.id=$P
		seq -s, 200 | producer --topic $P --producer-property client.id=$P || true
		share_groups --reset-offsets --group $P --topic $P --to-earliest --execute
		share_consumer --topic $P --group $P --max-messages 1 --timeout-ms 60000 \
			--consumer-property client.id=$P-share`, "")
	s.expect(`clients --topic $P | named | grep '^p' | cut -d' ' -f1-3,8-`,
		"p 127.0.0.1 User:ANONYMOUS produces to p\n"+
			"p-share 127.0.0.1 User:ANONYMOUS consumes p; group p\n"+
			"p from 127.0.0.1 latest lately:\n")
	s.expect(`clients $P | named | grep -o 'Produce for.*MESSAGE_TOO_LARGE'
		clients $P-share --json | grep -c 'fetchedBytes\|"shared"'`,
		"Produce for topic p (a batch of 761 bytes) failed with MESSAGE_TOO_LARGE\n2\n")
	s.expect(`clients nobody 2>&1 | grep -o 'no client.*'; clients a --topic b 2>/dev/null; echo $?`,
		"no client has used the id \"nobody\" in the last hour\n2\n")
}
