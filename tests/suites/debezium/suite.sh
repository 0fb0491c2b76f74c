# Debezium on Kafka Connect captures a PostgreSQL table exactly once, also when the worker is killed
#   (1 min)
postgres_path() { PATH+=$(printf ':%s' /usr/lib/postgresql/*/bin); } # Debian keeps the server there
postgres_path; need initdb curl jq kcat; postgres_path
kafka_jars
java_jars; plugin=$BUILD
broker main
id=dbz-$RUN pg_port=$(free_port) rest=http://127.0.0.1:$(free_port)

# PostgreSQL refuses to run as root, and other users may not reach root's cache.
pg=$(mktemp -d) owner=(env -C "$pg")
trap 'clean_up; rm -rf "$pg"' EXIT
[ "$UID" != 0 ] || {
  chown nobody "$pg"; owner+=(setpriv --reuid=nobody --regid="$(id -g nobody)" --clear-groups)
}
export PGPASSWORD=$(od -An -N12 -tx1 /dev/urandom | tr -d ' ')
echo "$PGPASSWORD" >"$pg/password"
"${owner[@]}" initdb -D data -U suite -A scram-sha-256 --pwfile password -E UTF8 \
  --no-locale --no-sync >initdb.log 2>&1 ||
  die "initdb failed, see $OUT/initdb.log"
spawn postgres.log "${owner[@]}" postgres -D data -h 127.0.0.1 -p "$pg_port" -k '' \
  -c wal_level=logical
postgres=$SPAWNED

printf '%s\n' "bootstrap.servers=$BOOTSTRAP" "group.id=$id" "listeners=$rest" \
  plugin.discovery=service_load \
  {key,value}.converter{=org.apache.kafka.connect.json.JsonConverter,.schemas.enable=false} \
  "config.storage.topic=$id-configs" "offset.storage.topic=$id-offsets" \
  "status.storage.topic=$id-status" \
  {config,offset,status}.storage.replication.factor=1 {offset,status}.storage.partitions=2 \
  exactly.once.source.support=enabled scheduled.rebalance.max.delay.ms=0 >worker.properties
cat >connector.json <<CONF
{
  "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
  "plugin.name": "pgoutput",
  "database.hostname": "127.0.0.1", "database.port": "$pg_port", "database.dbname": "postgres",
  "database.user": "suite", "database.password": "$PGPASSWORD",
  "exactly.once.support": "required", "topic.prefix": "$id",
  "topic.creation.default.replication.factor": "-1", "topic.creation.default.partitions": "3",
  "signal.enabled.channels": "kafka", "signal.kafka.bootstrap.servers": "$BOOTSTRAP",
  "signal.kafka.topic": "$id-signals", "signal.kafka.groupId": "$id-signals",
  "signal.consumer.auto.offset.reset": "earliest", "signal.poll.interval.ms": "500"
}
CONF

worker() {
  spawn "$1" java -Xmx512M $JAVA_FLAGS $LOG4J -Dlog.level=info -cp "$KAFKA_JARS/*:$plugin/*" \
    org.apache.kafka.connect.cli.ConnectDistributed worker.properties
  worker=$SPAWNED
}
sql() { psql -XqAt -h 127.0.0.1 -p "$pg_port" -U suite postgres -c "$1"; }
insert() { sql "insert into items select n, 'item ' || n from generate_series($1, $2) n"; }
api() {
  curl -sS --fail-with-body --noproxy '*' -m 60 -H 'Content-Type: application/json' "$rest/$1" \
    "${@:2}"
}

# events FILTER: applies a jq filter to the list of committed events; a tombstone has the op "t".
events() {
  kcat -b "$BOOTSTRAP" -CeqJ -t "$id.public.items" -X isolation.level=read_committed |
    jq -csr 'map((.key | fromjson) + (.payload // "{\"op\":\"t\"}" | fromjson)) | '"$1"
}

# captured COUNTS: waits for these numbers of events by op; replaying them must yield the table.
captured() {
  eventually 120 prints "$1" events 'group_by(.op) | map("\(.[0].op)=\(length)") | join(" ")'
  diff <(events 'group_by(.id)[] | last.after // empty | "\(.id)|\(.name)"') \
    <(sql 'select id, name from items order by id')
}

snapshot() {
  eventually 30 sql 'create table items (id int primary key, name text)'
  insert 1 200
  eventually 120 api health
  api "connectors/$id/config" -X PUT -d @connector.json
  captured 'r=200'
}
topic_creation() {
  equal "$(kcat -b "$BOOTSTRAP" -LJ -t "$id.public.items" | jq '.topics[0].partitions | length')" 3
}
changes() {
  sql "update items set name = 'größer' where id <= 50; delete from items where id > 190"
  sql 'begin; delete from items; rollback'
  insert 201 300
  captured 'c=100 d=10 r=200 t=10 u=50'
}
stored_offset() { api "connectors/$id/offsets" | jq '.offsets[0].offset.lsn'; }
offsets() { eventually 30 prints "$(events 'map(.source.lsn) | max')" stored_offset; }
resumed() { insert 1301 1400; captured 'c=1200 d=10 r=200 t=10 u=50'; }
signal() {
  printf '%s|{"type":"execute-snapshot","data":%s}\n' "$id" \
    '{"type":"blocking","data-collections":["public.items"]}' |
    kcat -b "$BOOTSTRAP" -P -K '|' -t "$id-signals" -p 0
  captured 'c=1200 d=10 r=1590 t=10 u=50'
}

worker worker1.log
step snapshot snapshot
step topic_creation topic_creation
step changes_and_tombstones changes
step stored_offsets offsets
insert 301 1300; reap "$worker" KILL; worker worker2.log
step exactly_once_after_kill resumed
step snapshot_by_kafka_signal signal
reap "$worker" KILL; reap "$postgres" QUIT
