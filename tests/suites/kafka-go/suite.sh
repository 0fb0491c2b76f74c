# Go, segmentio/kafka-go v0.4.51: its tests that talk to a broker (6 min)
# Each test runs in its own process. Many have deadlines of 10 s. KAFKA_VERSION is 2.8.1, because
# the transaction tests are skipped from 3.0 on.
need go
compile_kafka_go() {
  local f
  go mod init suite
  go get -t "github.com/segmentio/kafka-go@$1"
  cp -r "$(go list -m -f '{{.Dir}}' github.com/segmentio/kafka-go)" src; chmod -R u+w src; cd src
  # Replace the hard-coded localhost:9092 with an address from the environment.
  for f in *_test.go; do
    case $f in address_test.go|example_*) continue;; esac
    sed -i -e 's/"localhost:9092"/suiteAddr/g' -e 's/"127\.0\.0\.1:9092"/suiteAddr/g' \
      -e 's/"localhost:9093"/suiteSASL/g' -e 's/"127\.0\.0\.1:9093"/suiteSASL/g' \
      -e 's/"example\.com:9092"/"example.com:" + suitePortString/g' \
      -e 's/Host: "localhost", Port: 9092/Host: suiteHost, Port: suitePort/g' \
      -e 's/Port != 9092/Port != suitePort/' \
      -e 's/expected 9092 received/expected other port than/' \
      -e 's/Host != "localhost"/Host != suiteHost/' \
      -e 's/TCP("localhost")/TCP(suiteAddr)/' "$f"
  done
  sed -i -e 's/^\tconst ($/\tvar (/' -e 's/^\tconst \([a-z]* = suiteAddr\)/\tvar \1/' conn_test.go \
    reader_test.go
  sed -i -e 's/"example\.com": {"127\.0\.0\.1"}/"example.com": {suiteHost}/' \
    -e 's/address:  "example\.com",/address:  "example.com:" + suitePortString,/' dialer_test.go
  sed -i -e 's/kafka\.TCP("localhost")/kafka.TCP(os.Getenv("SUITE_ADDR"))/' \
    -e 's/^import (/import (\n\t"os"/' topics/list_topics_test.go
  # A quota becomes visible asynchronously, but the test waits only on newer Kafka versions.
  sed -i 's/KafkaIsAtLeast("3.7.0")/KafkaIsAtLeast("2.7.0")/' alterclientquotas_test.go
  # The released test creates a group without a connect function or timeout, and panics.
  local edit='s/^\tconn, err := cg.coordinator()/\tcg.config.Timeout = 10 * time.Second\n'
  edit+='\tcg.config.connect = makeConnect(cg.config)\n&/'
  sed -i "$edit" reader_test.go
  cat >suite_test.go <<'GO'
package kafka

import (
	"net"
	"os"
	"strconv"
)

var (
	suiteAddr                     = os.Getenv("SUITE_ADDR")
	suiteSASL                     = os.Getenv("SUITE_SASL")
	suiteHost, suitePortString, _ = net.SplitHostPort(suiteAddr)
	suitePort, _                  = strconv.Atoi(suitePortString)
)
GO
  GOFLAGS=-mod=mod go test -c -o ../kafkago.test .
  GOFLAGS=-mod=mod go test -c -o ../topics.test ./topics
}
build kafka-go compile_kafka_go v0.4.51
broker_with_sasl auto.create.topics.enable=true message.max.bytes=200000010
export SUITE_ADDR=$BOOTSTRAP SUITE_SASL=${SASL:-} KAFKA_VERSION=${KAFKA_VERSION:-2.8.1}

one() { # BINARY DIRECTORY TEST
  cd "$2" && tries "$OUT/$3.log" "$3" timeout 130 "$1" -test.v -test.timeout 120s -test.run "^$3\$"
  go_outcome "$OUT/$3.log" "$3"
}
# This client does not retry while the broker creates its internal topics, so create them first.
(cd "$BUILD/src" && timeout 60 "$BUILD/kafkago.test" \
  -test.run '^(TestClientFindCoordinator|TestClientInitProducerId)$') >"$OUT/warm-up.log" 2>&1
# Run the tests whose file uses the address or creates a client or topic.
for t in $(grep \
  -lE 'suiteAddr|suiteSASL|newLocalClient|newClient\(|makeTopic\(|createTopic\(|clientCreateTopic' \
  "$BUILD"/src/*_test.go |
  xargs grep -hoE '^func Test[A-Za-z0-9_]+\(' | sed 's/func //;s/(//' | grep -vx TestMain |
  grep -E "${ONLY:-.}"); do
  case $t in
    TestUnsupportedSASLMechanism|TestWriterSasl) [ -n "$SUITE_SASL" ] ||
      { record SKIP "$t" 'no SASL listener'; continue; };;
  esac
  one "$BUILD/kafkago.test" "$BUILD/src" "$t"
done
for t in $("$BUILD/topics.test" -test.list . | grep '^Test' | grep -E "${ONLY:-.}"); do
  one "$BUILD/topics.test" "$BUILD/src/topics" "$t"
done
