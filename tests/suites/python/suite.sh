# Python: kafka-python 3.0.13, aiokafka 0.15.0, confluent-kafka 2.16.2 (4 min)
# Its parts are kafka_python, aio and confluent.
. "$DIR/build.sh"
broker main num.partitions=4
for c in kafka_python aio confluent; do
  part "$c" || continue
  PYTHONDONTWRITEBYTECODE=1 "$BUILD/bin/python" "$DIR/$c.py" "$BOOTSTRAP" "$RUN" "$ONLY" \
    2>"$OUT/$c.err" | collect "$c/" "$OUT/$c.log"
done
