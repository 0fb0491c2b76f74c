# Kafka 4.4's own command-line tools, with checks of their output (5 min)
kafka_jars
broker main num.partitions=4
T=jt-$RUN
export KAFKA_HEAP=-Xmx256M
echo request.timeout.ms=20000 >"$OUT/client.properties"

. "$DIR/checks.sh"
create() {
  local topic=$1 partitions=$2; shift 2
  k topics --create --topic "$topic" --partitions "$partitions" "$@"; ok
}
produce() {
  local topic=$1; shift; IN=$OUT/in k console-producer --topic "$topic" "$@"; ok
  hasnt 'ERROR|Exception'
}
config() {
  local type=$1 name=$2; shift 2; k configs "$@" --entity-type "$type" --entity-name "$name"
}
reset() { k consumer-groups --reset-offsets --group "$@"; }
share_from_earliest() {
  config groups "$1" --alter --add-config share.auto.offset.reset=earliest; ok
}
all_of() { k console-consumer --topic "$1" --from-beginning --timeout-ms 60000 "${@:2}"; }

# files TOPIC SUFFIX: sets FILES to a comma-separated list of the topic's files.
files() {
  k log-dirs --describe --topic-list "$1" >/dev/null
  local dir; dir=$(grep -oE '"logDir":"[^"]+"' <<<"$out" | cut -d'"' -f4)
  [ -d "$dir" ] || { echo "the broker's files are not on this machine"; exit 77; }
  FILES=$(printf '%s\n' "$dir/$1"-[0-9]*/*"$2" | paste -sd,)
}

k broker-api-versions >"$OUT/broker.log"
NODES=$(grep -c '(id: ' <<<"$out") NODE=$(grep -oE '\(id: [0-9]+' <<<"$out" | head -1 |
  grep -oE '[0-9]+')
[ -n "$NODE" ] || { tail -5 "$OUT/broker.log" >&2; die "no broker answers at $BOOTSTRAP"; }

# Steps depend on earlier ones. The console steps create the topic $T-c and its group $T-g.
for f in topics configs console groups cluster transactions files programs; do
  . "$DIR/$f.sh"
  for s in $(grep -oE '^[a-z0-9_]+\(\)' "$DIR/$f.sh"); do step "${s%()}" "${s%()}"; done
done
