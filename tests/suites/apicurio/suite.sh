# Apicurio Registry keeps its schemas in Kafka topics: two replicas, Confluent's API, replay after a
#   kill (1 min)
need curl jq kcat
for java in $(type -ap java) /usr/lib/jvm/*/bin/java ''; do
  [ -n "$java" ] || { say "needs Java 21 or newer, on the PATH or in /usr/lib/jvm"; exit 3; }
  [[ $("$java" --version 2>&1) =~ (openjdk|java)\ ([0-9]+) ]] &&
    [ "${BASH_REMATCH[2]}" -ge 21 ] && break
done
java_jars
unpack() { tar xf "$1"; }
build apicurio/app unpack "$BUILD"/*.tar.gz
broker main
id=apicurio-$RUN
declare -A port=() replica=()

start() {
  port[$1]=$(free_port)
  spawn "replica-$1.log" "$java" -Xmx512M $JAVA_FLAGS -Djava.io.tmpdir="$OUT" \
    -Dquarkus.{http,management}.host=127.0.0.1 -Dquarkus.http.port="${port[$1]}" \
    -Dquarkus.management.port="$(free_port)" \
    -Dquarkus.otel.sdk.disabled=true -Dapicurio.usage.telemetry.enabled=false \
    -Dapicurio.storage.{kind=kafkasql,snapshot.location="$OUT"} \
    -Dapicurio.events.kafka.topic="$id-events" \
    -Dapicurio.kafkasql.bootstrap.servers="$BOOTSTRAP" \
    -Dapicurio.kafkasql.{topic="$id-journal",snapshots.topic="$id-snapshots"} \
    -Dapicurio.kafkasql.consumer.group-prefix="$id-" -jar "$BUILD/quarkus-run.jar"
  replica[$1]=$SPAWNED
}

# api REPLICA PATH FILTER [CURL-ARGUMENT]...: prints the response through a jq filter.
api() {
  curl -sS --noproxy '*' -m 60 -H 'Content-Type: application/json' \
    "http://127.0.0.1:${port[$1]}/apis/$2" "${@:4}" | jq -cr "$3"
}
versions=ccompat/v7/subjects/orders/versions

# register REPLICA TYPE: registers a record with one field of this Avro type; prints its id or the
# error code.
register() {
  api "$1" $versions '.id // .error_code' \
    -d "$(jq -n --arg type "$2" \
    '{schema: {type: "record", name: "Order", fields: [{name: "n", $type}]} | tojson}')"
}
type_of() { api "$1" "ccompat/v7/schemas/ids/$2" '.schema | fromjson | .fields[0].type'; }

first_schema() {
  eventually 180 prints '[]' api a ccompat/v7/subjects .
  prints 1 register a int
  prints 1 register a int
  prints int type_of a 1
}
evolution() {
  prints BACKWARD api a ccompat/v7/config/orders .compatibility -X PUT \
    -d '{"compatibility":"BACKWARD"}'
  prints 2 register a long
  prints 409 register a string
}
second_replica() {
  eventually 180 prints '[1,2]' api b $versions .
  prints 3 register b float
  eventually 30 prints float type_of a 3
}
created_versions() {
  kcat -b "$BOOTSTRAP" -Ceq -t "$id-events" |
    jq -cs 'map(select(.eventType == "ARTIFACT_VERSION_CREATED").version) | unique'
}
replayed() {
  eventually 180 prints '[1,2,3]' api c $versions .
  prints long type_of c 2
  prints 409 register c string
  prints 4 register c double
}

start a
step register first_schema
start b
step compatibility_rule evolution
step second_replica second_replica
step events_topic eventually 30 prints '["1","2","3"]' created_versions
reap "${replica[a]}" KILL; reap "${replica[b]}" KILL
[ -n "$GIVEN" ] || { broker_kill main; broker_up main; }
start c
step replay_after_kill replayed
reap "${replica[c]}" KILL
