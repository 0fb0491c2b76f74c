# Flink 2.2.1: an EXACTLY_ONCE KafkaSink copies a topic while its job fails, is killed and is
#   cancelled (3 min a part)
# Its parts are the naming strategies for transactional ids: incrementing, and pooling, which lists
# the broker's open transactions. In the part outage, a job is down for longer than
# transaction.max.timeout.ms.
need java javac mvn
java_classes
broker main num.partitions=4
seconds=40 program=(java -XX:+UseSerialGC)
for p in java.lang java.util java.util.concurrent java.net java.nio java.time sun.nio.ch; do
  program+=(--add-opens "java.base/$p=ALL-UNNAMED")
done
program+=("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
  -Dorg.slf4j.simpleLogger.showDateTime=true -cp "$CP")

copy() { # PART
  local way=$1 id=fe-$RUN-$1 stops=0 checker app next
  "${program[@]}" FlinkEos prepare "$BOOTSTRAP" "$id" 2>"$OUT/$way-prepare" ||
    { record FAIL "$way/prepare"; return; }
  spawn "$OUT/$way-app0" "${program[@]}" FlinkEos app "$BOOTSTRAP" "$id" "$OUT/$way" "$way"
  app=$SPAWNED
  "${program[@]}" FlinkEos check "$BOOTSTRAP" "$id" "$seconds" 240 >"$OUT/$way-check" \
    2>"$OUT/$way-check.err" & checker=$!
  echo "$checker" >>"$OUT/processes"; next=$((SECONDS + 12))
  while kill -0 "$checker" 2>/dev/null; do
    sleep 0.5
    [ $SECONDS -ge $next ] && [ $stops -lt $((seconds / 10)) ] || continue
    if [ $((stops % 2)) = 0 ]; then reap "$app" KILL; else reap "$app" TERM; fi
    stops=$((stops + 1)) next=$((SECONDS + 12))
    spawn "$OUT/$way-app$stops" "${program[@]}" FlinkEos app "$BOOTSTRAP" "$id" "$OUT/$way" "$way"
    app=$SPAWNED
  done
  grep '^fed' "$OUT/$way-check.err" | sed 's/^/    | /' >&2
  collect "$way/" "$OUT/$way.log" <"$OUT/$way-check"
  [ $stops -ge 2 ] && record PASS "$way/stopped_and_restored" ||
    record FAIL "$way/stopped_and_restored"
  reap "$app" TERM
}
for w in incrementing pooling; do ! part "$w" || copy "$w"; done

# outage TIMEOUT: prints how many of the job's 3,000 numbers are lost; any other difference fails.
outage() {
  local topic=outage-$1 status=0 job
  job=(timeout 180 "${program[@]}" FlinkOutage "${ADDRESS[strict]}" "$topic" "$OUT/$topic" "$1")
  "${job[@]}" >&2 || status=$?
  equal $status 9 || return
  sleep 12 # the outage
  "${job[@]}" >&2 || return
  "$BROKER" consume "$topic" -b "${ADDRESS[strict]}" >"$OUT/$topic.read" || return
  sort -ncu "$OUT/$topic.read" && equal "$(tail -1 "$OUT/$topic.read")" 3000 &&
    echo $((3000 - $(wc -l <"$OUT/$topic.read")))
}
loses() { local lost; lost=$(outage 10000); echo "$lost records are lost"; [ "$lost" -gt 0 ]; }
if part outage && broker strict transaction.max.timeout.ms=10000 \
  transaction.abort.timed.out.transaction.cleanup.interval.ms=500 \
  transaction.two.phase.commit.enable=true; then
  step outage/timeout_loses_records loses
  step outage/no_timeout_loses_nothing prints 0 outage 2147483647
fi
