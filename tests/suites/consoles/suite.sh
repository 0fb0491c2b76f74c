# Operators' tools: kafka-console (command line), kafkatop (lag), Kaskade (terminal), kafka-viewer
#   (web) (1 min)
# Its parts are kafka-console, kafkatop, kaskade and kafka-viewer, each in a file of that name.
python=python$(<"$DIR/.python-version") # Kaskade refuses later versions.
need "$python" node npm kcat jq tmux
unset PYTHONDONTWRITEBYTECODE # modules are compiled on first use, not at installation
environment() { "$python" -m venv . && bin/pip install -q --no-compile -r "$DIR/requirements.txt"; }
build consoles/python environment "$(cksum <"$DIR/requirements.txt")"; PYTHON_BIN=$BUILD/bin
modules() {
  npm install --prefix . --ignore-scripts --no-audit --no-fund --no-update-notifier "$@"
}
build consoles/node modules kafka-console@3.1.55 @platformatic/kafka@1.35.0
NODE_BIN=$BUILD/node_modules/.bin
broker main group.initial.rebalance.delay.ms=0
T=con-$RUN

kc() { timeout 60 kcat -b "$BOOTSTRAP" -q "$@"; }
kcli() { timeout 60 "$NODE_BIN/kafka-console" -b "$BOOTSTRAP" "$@"; }

# query FILTER COMMAND...: applies a jq filter to the command's output; $t is the fixture's name.
query() { "${@:2}" | tee -a "$OUT/json" | jq -cr --arg t "$T" "$1"; }

# partitions TOPIC: prints their number, or nothing if the topic doesn't exist.
partitions() { query ".topics[] | select(.topic == \"$1\") | .partitions | length" kc -L -J; }

# topic_config TOPIC KEY: prints the value.
topic_config() {
  query ".configs[] | select(.name == \"$2\") | .value" kcli config -r topic -n "$1"
}

# The fixture: topic $T has the numbers 1 to 47, 15 in partition 0 and 32 in partition 1. Group $T
# has committed offsets 10 and 20, so it lags by 5 and 12. The unread records are newer than
# $MIDDLE.
fixture() {
  kcli topic:create "$T" -p 2 &&
    seq 1 10 | kc -P -t "$T" -p 0 && seq 11 30 | kc -P -t "$T" -p 1 &&
    kc -G "$T" -X auto.offset.reset=earliest -e "$T" && MIDDLE=$(date +%s%3N) &&
    seq 31 35 | kc -P -t "$T" -p 0 && seq 36 47 | kc -P -t "$T" -p 1
}
fixture >fixture.log 2>&1 || record FAIL fixture "see $OUT/fixture.log"

for program in kafka-console kafkatop kaskade kafka-viewer; do
  if part "$program"; then . "$DIR/$program.sh"; fi
done
