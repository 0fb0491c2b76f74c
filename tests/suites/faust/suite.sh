# Faust (faust-streaming 0.15.6): a word count whose table is recovered from its changelog (2 min)
# Its parts are the processing guarantees, at_least_once and exactly_once.
need python3 kcat
python3 -c 'import venv, ensurepip' 2>/dev/null || need python3-venv
unset PYTHONDONTWRITEBYTECODE # modules are compiled on first use, not at installation
environment() { python3 -m venv . && bin/pip install -q --no-compile -r "$DIR/requirements.txt"; }
build faust environment "$(cksum <"$DIR/requirements.txt")"
broker main group.initial.rebalance.delay.ms=0
export BOOTSTRAP APP GUARANTEE

# counted N: the table's changelog has the counts 1 to N of each word, once and in order.
counted() {
  timeout 30 kcat -b "$BOOTSTRAP" -qeC -t "$APP-counts-changelog" -f '%k %s\n' | tr -d '"' |
    sort -s -k1,1 | cmp - <(for word in w{0..9}; do seq -f "$word %g" "$1"; done)
}

# round N: a new worker counts each word 20 times more, up to N, and stops.
round() {
  local log=$OUT/$GUARANTEE/worker-$1.log
  spawn "$log" "$BUILD/bin/python" "$DIR/wordcount.py" worker -l info
  trap 'reap "$SPAWNED"' EXIT
  eventually 90 grep -q 'Worker ready' "$log"
  seq 200 | awk '{ print "w" $1 % 10 }' | timeout 30 kcat -b "$BOOTSTRAP" -P -t "$APP-words"
  eventually 45 counted "$1"
  # With exactly_once, Faust's commit at a stop can fail, so wait for a periodic one.
  eventually 45 timeout 30 "$BUILD/bin/python" "$DIR/drained.py" "$BOOTSTRAP" "$APP" \
    "$APP-words" "wordcount.count-$APP-words-word-repartition"
}

for GUARANTEE in at_least_once exactly_once; do
  part "$GUARANTEE" || continue
  APP=faust-$RUN-$GUARANTEE
  step "$GUARANTEE/count" round 20
  step "$GUARANTEE/recover" round 40
done
