# Go, sarama v1.63.0: its functional tests, with connections cut by toxiproxy (6 min)
# Each test runs in its own process, so that a panic fails only that test. KAFKA_VERSION (default
# 4.2.0) is the client's protocol level.
need go curl
compile_sarama() {
  go mod init suite
  go get -t "github.com/IBM/sarama@$1"
  cp -r "$(go list -m -f '{{.Dir}}' github.com/IBM/sarama)" src; chmod -R u+w src; cd src
  # Read addresses from the environment, cap the replicas, and create the test topics only once.
  local brokers='strings.Fields(os.Getenv("SUITE_BROKERS"))'
  sed -i -e 's/ReplicationFactor: *3,/ReplicationFactor: suiteReplicas,/' \
    -e 's/:= prepareTestTopics(/:= suitePrepare(/' \
    -e 's/^\(\t\tenv.KafkaBrokerAddrs = \)append(env.KafkaBrokerAddrs, .*/\1'"$brokers/" \
    functional_test.go
  # This test expects an unknown topic to stay unknown, so disable auto-creation.
  local edit='/^func TestFuncClientMetadata(/,/^}/s/^\tconfig.Metadata.Retry.Max = 1$/'
  edit+='&\n\tconfig.Metadata.AllowAutoTopicCreation = false/'
  sed -i "$edit" functional_client_test.go
  grep -q 'AllowAutoTopicCreation = false' functional_client_test.go
  cat >functional_suite_test.go <<'GO'
//go:build functional

package sarama

import (
	"context"
	"os"
	"strings"
)

var suiteReplicas = int16(min(3, len(strings.Fields(os.Getenv("SUITE_BROKERS")))))

func suitePrepare(ctx context.Context, env *testEnvironment) error {
	if os.Getenv("SUITE_PREPARE") == "" {
		return nil
	}
	return prepareTestTopics(ctx, env)
}
GO
  GOFLAGS=-mod=mod go test -tags functional -c -o ../sarama.test .
  GOBIN=$PWD/.. GOFLAGS=-mod=mod go install "github.com/Shopify/toxiproxy/v2/cmd/server@$2"
  mv ../server ../toxiproxy
}
build sarama compile_sarama v1.63.0 v2.13.0

# toxiproxy forwards each node's advertised address to the real one. The tests expect five proxies;
# the others are unused. An external cluster is given as a list of addresses, in the order of ids.
api=$(free_port) proxies=() seeds=() upstreams=()
for node in $(nodes main); do
  [ -z "$GIVEN" ] || break
  proxies+=("127.0.0.1:$(free_port)")
  SETTINGS[$node]=advertised.listeners=PLAINTEXT://${proxies[-1]}
done
broker main num.partitions=4
if [ -n "$GIVEN" ]; then
  IFS=, read -ra seeds <<<"$BOOTSTRAP"
else
  seeds=("${proxies[@]}")
  for node in $(nodes main); do upstreams+=("${ADDRESS[$node]}"); done
fi
for i in 0 1 2 3 4; do
  printf '{"name":"kafka%d","listen":"%s","upstream":"%s","enabled":true}\n' \
    $((i + 1)) "${proxies[i]:-127.0.0.1:0}" "${upstreams[i]:-${seeds[0]}}"
done | paste -sd, | sed 's/.*/[&]/' >"$OUT/toxiproxy.json"
spawn "$OUT/toxiproxy.log" "$BUILD/toxiproxy" -host 127.0.0.1 -port "$api" \
  -config "$OUT/toxiproxy.json"
for i in $(seq 100); do
  ! curl -s -o /dev/null "http://127.0.0.1:$api/version" || break; sleep 0.1
done

# Stub docker. Requests for logs succeed, and attempts to stop a broker fail.
mkdir "$OUT/bin"; printf '#!/bin/sh\n[ "$2" = logs ]\n' >"$OUT/bin/docker"
chmod +x "$OUT/bin/docker"
export PATH=$OUT/bin:$PATH TOXIPROXY_ADDR=http://127.0.0.1:$api SUITE_BROKERS=${seeds[*]} \
  KAFKA_VERSION=${KAFKA_VERSION:-4.2.0}
cd "$BUILD/src"
SUITE_PREPARE=1 timeout 200 "$BUILD/sarama.test" -test.run '^$' >"$OUT/prepare.log" 2>&1 ||
  die "could not create the test topics, see $OUT/prepare.log"
for t in $(grep -h '^func Test' functional*_test.go | sed 's/func \(Test[A-Za-z0-9_]*\).*/\1/' |
  grep -vx TestMain | grep -E "${ONLY:-.}"); do
  tries "$OUT/$t.log" "$t" timeout 130 "$BUILD/sarama.test" -test.v -test.timeout 120s \
    -test.run "^$t\$"
  go_outcome "$OUT/$t.log" "$t"
done
