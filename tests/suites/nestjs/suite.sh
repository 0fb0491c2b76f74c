# NestJS 12.9.0: a microservice on the Kafka transport, with requests, events and retries (1 min)
need node npm
modules() {
  cp "$DIR/package.json" . && npm install --ignore-scripts --no-audit --no-fund --no-update-notifier
}
build nestjs modules "$(cksum <"$DIR/package.json")"
broker main group.initial.rebalance.delay.ms=0
# Node resolves imports relative to the importing file.
cp "$DIR/service.mjs" "$SUITES/node/steps.mjs" "$BUILD"
node "$BUILD/service.mjs" "$BOOTSTRAP" "$RUN" "$ONLY" 2>service.err | collect "" "$OUT/service.log"
