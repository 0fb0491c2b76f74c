# Watermill 1.5.3: the Pub/Sub conformance tests of watermill-kafka 3.0.6, in their short form
#   (1 min)
need go
compile_watermill() {
  local module=github.com/ThreeDotsLabs/watermill-kafka/v3
  go mod init suite
  go get "github.com/ThreeDotsLabs/watermill@$1" "$module@$2"
  # The copy has 4 partitions a topic instead of 50, and a group for each test instead of one that
  # parallel tests keep rebalancing. It also runs the variants that -test.short would skip.
  sed -e 's/\(NumPartitions: *\)50/\14/' -e 's/if testing.Short()/if false/' \
    -e 's/, "test")/, os.Getenv("GROUP_PREFIX")+t.Name())/' \
    "$(go list -m -f '{{.Dir}}' "$module")/pkg/kafka/pubsub_test.go" >pubsub_test.go
  go test -mod=mod -vet=off -c -o watermill.test .
}
build watermill compile_watermill v1.5.3 v3.0.6
broker main group.initial.rebalance.delay.ms=0

go_test() {
  WATERMILL_TEST_KAFKA_BROKERS=$BOOTSTRAP GROUP_PREFIX=watermill-$RUN-$SECONDS- \
    "$BUILD/watermill.test" \
    -test.v -test.short -test.parallel 4 -test.timeout 10m -test.run "$1"
}
go_test "${ONLY:-.}" >tests.log 2>&1
# Each test runs as a subtest named by a random UUID. One that fails is repeated alone: the tests
# have deadlines, and they read a new topic at once, which Apache Kafka may not lead yet.
go_results tests.log | sed -E 's#/[0-9a-f-]{36}##' | while read -r outcome test; do
  if [ "$outcome" = FAIL ] && tries "${test//\//-}.log" "$test" go_test "^${test//\//\$/^}\$"; then
    say "$test failed among the others, see $OUT/tests.log"
    go_outcome "${test//\//-}.log" "$test"
  else
    record "$outcome" "$test"
  fi
done
