# C, librdkafka 2.15.1: its own test suite (16 min; the part full an hour; builds 3 min once)
# Its parts:
#   quick   librdkafka's quick mode, at most 240 s a test (the default)
#   brief   quick without the slow tests, about 4 min
#   full    all tests, including connection faults, at most 900 s a test
# JOBS (default 2) processes run at a time, and a failed test is retried alone. librdkafka's
# TEST_DEBUG, TEST_LEVEL and SUBTESTS variables apply.
[ ${#PARTS[@]} -gt 0 ] || PARTS=(quick)
kafka_jars # some tests call Kafka's scripts
. "$DIR/build.sh"

# One test depends on the default group.initial.rebalance.delay.ms of 3000.
broker main auto.create.topics.enable=true num.partitions=4 \
  group.share.min.record.lock.duration.ms=1000 $OPEN_AUTHORIZER
broker noauto auto.create.topics.enable=false num.partitions=4 \
  group.share.min.record.lock.duration.ms=1000 $OPEN_AUTHORIZER
mkdir -p kafka/bin kafka/libs
ln -s "$KAFKA_JARS"/kafka-clients-[0-9.]*[0-9].jar kafka/libs/
script() {
  printf '#!/bin/sh\nunset LD_LIBRARY_PATH\nexec %s\n' "$2" >"kafka/bin/$1.sh"
  chmod +x "kafka/bin/$1.sh"
}
for t in topics acls configs; do script "kafka-$t" "\"$SUITES/kafka/tool\" $t \"\$@\""; done
script kafka-run-class "java -cp \"\$CLASSPATH:$KAFKA_JARS/*\" \"\$@\""
for b in main noauto; do
  printf 'bootstrap.servers=%s\ntest.timeout.multiplier=2\n' "${ADDRESS[$b]:-}" >"$b.conf"
done
export OUT MAIN=${ADDRESS[main]} NOAUTO=${ADDRESS[noauto]:-} KAFKA_PATH=$OUT/kafka ZK_ADDRESS= \
  TEST_KAFKA_VERSION=4.2.0
export RDLIBS=$TESTS/../src:$TESTS/../src-cpp

# table: prints 'number broker test' for each automatic test that needs a broker. Tests named *_mock
# use a built-in mock cluster and are omitted.
table() {
  sed -n '/^struct test tests\[\] = {/,/^};/p' "$TESTS/test.c" | tr -d '\n' |
    sed 's/_TEST(/\n&/g' | awk -F'[(,]' '
    /^_TEST/ && !/TEST_F_LOCAL/ && !/TEST_F_MANUAL/ && !/^_TEST\([0-9a-z_]*_mock/ {
      name = $2; gsub(/ /, "", name)
      print substr(name, 1, 4), (/scenario = "noautocreate"/ ? "noauto" : "main"), name }'
}

# number NUMBER BROKER TEST...: runs the tests with this number and prints 'STATUS test' for each.
# The exit code takes precedence over the summary. A test that passed in zero time was skipped by
# quick mode.
number() {
  local n=$1 broker=$2 log=$OUT/$1-$2.log address=$MAIN scenario=default t rc state took \
    flags=$FLAGS
  shift 2
  [ "$broker" = main ] || address=$NOAUTO scenario=noautocreate
  if [ -z "$address" ]; then for t; do echo "SKIP $t"; done; return; fi
  # quick mode would skip these
  case $n in 0018|0019|0026|0045|0050|0061|0089|0102|0122|0132) flags=${flags#-Q};; esac
  (cd "$TESTS" && LD_LIBRARY_PATH=$RDLIBS BROKERS=$address RDKAFKA_TEST_CONF=$OUT/$broker.conf \
    TESTS=$n timeout -k 5 "$LIMIT" ./test-runner -p1 -L $flags -s "$scenario" </dev/null) >"$log" \
    2>&1
  rc=$?
  sed -i 's/\x1b\[[0-9;]*m//g' "$log"
  for t; do
    read -r state took < <(grep -aE "^\| $t +\| +(PASSED|FAILED|SKIPPED)" "$log" | tail -1 |
      awk '{ print $4, $6 }')
    case $rc:$state:$took in
      0:PASSED:0.000s) state=SKIP;;
      0:PASSED:*) state=PASS;;
      0:*|*:SKIPPED:*) state=SKIP;;
      # another of this number failed
      *:PASSED:*) grep -aqE "^\| ${n}_[a-z0-9_]+ +\| +FAILED" "$log" && state=PASS || state=FAIL;;
      *) state=FAIL;;
    esac
    echo "$state $t"
  done
}
export -f number

slow='0033|0052|0077|0081|0089|0091|0093|0098|0101|0102|0109|0115|0119|0139|0184' unhurried=()
for p in "${PARTS[@]}"; do
  export FLAGS="-Q -E" LIMIT=240; prefix=quick skip='^$' again=()
  case $p in full) FLAGS= LIMIT=900 prefix=full;; brief) skip="^($slow) ";; esac
  while read -r state t; do
    if [ "$state" = FAIL ] && [ "${JOBS:-2}" -gt 1 ] && ! excused "$prefix/$t"; then
      again+=("$t")
    else
      record "$state" "$prefix/$t"
    fi
  done < <(table | grep -E "${ONLY:-.}" | grep -vE "$skip" |
    awk '{ k = $1 " " $2; if (!(k in tests)) order[++n] = k; tests[k] = tests[k] " " $3 }
      END { for (i = 1; i <= n; i++) print order[i] tests[order[i]] }' |
    xargs -r -P "${JOBS:-2}" -L1 bash -c 'number "$@"' number)
  for t in ${again[@]+"${again[@]}"}; do
    say "retrying alone: $t"; for l in "$OUT/${t%%_*}"-*.log; do cp "$l" "$l.try1"; done
    while read -r state u; do
      [ "$u" != "$t" ] || record "$state" "$prefix/$u"
    done < <(table | awk -v t="$t" '$3 == t' | xargs -L1 bash -c 'number "$@"' number)
  done
done
