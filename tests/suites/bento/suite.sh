# Bento 1.16.2, the open-source fork of Redpanda Connect (Benthos): pipelines on franz-go and sarama
#   (1 min)
# Its parts are Bento's two Kafka components, kafka_franz and kafka.
need go kcat
compile_bento() {
  go mod init suite
  cp "$DIR/main.go.txt" main.go
  go get "github.com/warpstreamlabs/bento@$1"
  go build -mod=mod -o bento .
}
build bento compile_bento v1.16.2 "$(cksum <"$DIR/main.go.txt")"
broker main num.partitions=4 group.initial.rebalance.delay.ms=0

# configure FILE: writes standard input as a configuration without the HTTP server.
configure() { { echo 'http: {enabled: false}'; cat; } >"$1"; }

# load FROM TO: produces these numbers, each with a key and a header.
load() {
  configure load.yaml <<END
input: {stdin: {}, processors: [mapping: 'meta origin = "line-" + content().string()']}
output:
  $component: {$servers, topic: $T-in, key: '\${! content() }', compression: zstd, $writer}
END
  seq "$1" "$2" | timeout 60 "$BUILD/bento" -c load.yaml
}

# start_pipeline: doubles the numbers from one topic into another, as a member of a group.
start_pipeline() {
  configure pipeline.yaml <<END
input:
  $component: {$servers, topics: [$T-in], consumer_group: $T, commit_period: 200ms, $reader}
pipeline: {processors: [mapping: 'root = this * 2']}
output:
  $component: {$servers, topic: $T-out, key: '\${! @kafka_key }', compression: lz4, $writer}
END
  spawn "$OUT/$component/bento-$BASHPID.log" "$BUILD/bento" -c pipeline.yaml
}

# holds TOPIC COUNT FACTOR: the topic has each of the first COUNT numbers once, times FACTOR.
holds() {
  timeout 30 kcat -b "$BOOTSTRAP" -qeC -t "$1" -f '%k %s %h\n' | sort -n |
    cmp - <(seq "$2" | awk -v factor="$3" '{ print $1, $1 * factor, "origin=line-" $1 }')
}

produce() { load 1 500; holds "$T-in" 500 1; }
transform() { start_pipeline; eventually 60 holds "$T-out" 500 2; reap "$SPAWNED"; }
resume() { # from the committed offsets, so nothing is repeated
  load 501 800
  start_pipeline; eventually 60 holds "$T-out" 800 2; reap "$SPAWNED"
  holds "$T-out" 800 2
}

for component in kafka_franz kafka; do
  part "$component" || continue
  T=bento-$RUN-$component
  if [ "$component" = kafka_franz ]; then
    servers="seed_brokers: ['$BOOTSTRAP']" reader='auto_offset_reset: earliest'
    writer='metadata: {include_prefixes: [origin]}'
  else
    servers="addresses: ['$BOOTSTRAP']" reader='start_from_oldest: true'
    writer='metadata: {exclude_prefixes: [kafka_]}'
  fi
  for s in produce transform resume; do step "$component/$s" "$s"; done
done
