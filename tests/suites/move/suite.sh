# A mirror takes over from three nodes of Apache Kafka while exactly-once programs run (9 min)
# Its steps are tests in tests/mirror, which start their own nodes. Its parts:
#   4.4.0, 4.0.0   the version of Kafka; KILLS is how often a standby's source is killed
#   bench          the comparison with MirrorMaker 2; it only prints its figures
[ -z "$GIVEN" ] || die "it starts its own nodes, and cannot use --broker"
need go
export ONCELOG_BROKER=$BROKER
tests=(go test -C "$SUITES/../mirror" -count=1 -timeout 3h -v)
with_kafka='Clients|OpenTransaction|Groups|Settings|CompactedSource|Standby|GoBackBefore|Secured'
kafka_jars
clients=$KAFKA_JARS

# from SUITE FUNCTION...: runs a function of lib.sh on the files of another suite.
from() { local SUITE=$1 DIR=$SUITES/$1; "${@:2}"; }

programs() {
  local flags="-Xmx384M $JAVA_FLAGS" p
  from streams-eos compile "$clients" "$SUITES/streams-eos/StreamsEos.java"
  export STREAMS="java $flags $LOG4J -cp $CP StreamsEos"
  from flink-eos java_classes
  for p in java.lang java.util java.util.concurrent java.net java.nio java.time sun.nio.ch; do
    flags+=" --add-opens java.base/$p=ALL-UNNAMED"
  done
  flags+=" -Dsteady=true -Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
  export FLINK="java $flags -cp $CP FlinkEos"
  from python source "$SUITES/python/build.sh"
  export LIBRDKAFKA="$BUILD/bin/python $DIR/copier.py"
}

for version in 4.4.0 4.0.0; do
  part $version || continue
  programs
  from kafka java_jars -Dkafka.version=$version
  KAFKA_JARS=$BUILD "${tests[@]}" -parallel 1 -kills "${KILLS:-4}" \
    -run "${ONLY:-$with_kafka}" >$version.log 2>&1 ||
    record FAIL $version/go_test "see $OUT/$version.log"
  grep -E '^=== RUN .*kill=|longest pause' $version.log >&2
  go_results $version.log | collect $version/ $version.other
done

if [ "${PARTS[*]}" = bench ]; then
  from mirrormaker java_jars
  MIRRORMAKER_JARS=$BUILD "${tests[@]}" -run '^$' -bench "${ONLY:-.}" -benchtime 1x >&2 &&
    record PASS bench/runs || record FAIL bench/runs
fi
