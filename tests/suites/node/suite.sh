# Node: kafkajs 2.2.4, @platformatic/kafka 2.20.0, @confluentinc/kafka-javascript 1.10.1 (5 min)
# Its parts are kafkajs, platformatic and confluent. The last is built from source, which takes 4 to
# 10 minutes once.
broker main num.partitions=4 log.retention.ms=-1 # some records are dated 2023
for c in kafkajs platformatic confluent; do
  part "$c" || continue
  . "$DIR/build.sh" "$c"
  SUITE_MODULES=$BUILD node "$DIR/$c.mjs" "$BOOTSTRAP" "$RUN" "$ONLY" 2>"$OUT/$c.err" |
    collect "$c/" "$OUT/$c.log"
done
