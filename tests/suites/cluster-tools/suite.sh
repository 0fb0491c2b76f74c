# Kafka 4.4's tools change a cluster of Oncelog nodes under transactions and groups (6 min)
# Each Go test in this directory is a step, and starts its own nodes.
[ -z "$GIVEN" ] || die "it starts its own nodes, and cannot use --broker"
need go
kafka_jars
ONCELOG_BROKER=$BROKER go test -C "$DIR" -tags interop -count=1 -v -run "$ONLY" >tests.log 2>&1 ||
  { grep -v ' level=INFO ' tests.log >&2; record FAIL go_test "see $OUT/tests.log"; }
go_results tests.log | collect "" tests.log
