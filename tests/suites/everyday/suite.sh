# Oncelog's everyday commands, with the same steps against Apache Kafka 4.4 and as a user of a
#   secured broker (1 min)
# Its parts are apache, open and secured. The commands are those of the binary under test.
need jq
[ -n "$BROKER" ] || die "the commands come from --binary"
export ONCELOG_PROFILE_DIR=$OUT/profiles

o() { timeout 60 "$BROKER" "$@" --profile "$PROFILE"; }
json() { o "${@:2}" --json | jq -cr "$1"; }
fails() { local said; ! said=$("${@:2}" 2>&1) && grep -F -- "$1" <<<"$said"; }
notes() { "${@:2}" 2>&1 >/dev/null | grep -F -- "$1"; }
transfer() { printf '{"topic":"%s","key":"ada","value":%s}\n' "$T-debits" "$1" "$T-credits" "$1"; }

topics() {
  local t
  for t in debits credits; do o topic create "$T-$t"; done
  for t in orders copy; do o topic create "$T-$t" -p 3 retention.ms=7d; done
  o topic set "$T-orders" max.message.bytes=2MB
  o topic grow "$T-copy" -p 4
  eventually 20 prints 4 json ".topics[] | select(.name == \"$T-copy\") | .partitions" topic list
  o topic describe "$T-orders" | grep 'retention.ms.*604800000'
}

mistyped() {
  fails "did you mean $T-orders?" o consume "$T-ordres"
  fails "did you mean $T-orders?" o produce "$T-ordres"
  fails 'there is no topic' o topic describe "$T-ordres"
}

records() {
  seq 20000 | sed 's/.*/&:{"id":&}/' | o produce "$T-orders" --key-separator : --compression lz4
  printf '\0\1\377' | o produce "$T-orders" --whole --key binary --header a=b
  equal "$(o consume "$T-orders" --json | wc -l)" 20001
  prints '{"id":7}' o consume "$T-orders" --from -10m --where id=7
  prints AAH/ json .valueBase64 consume "$T-orders" --last 1
  prints '' o consume "$T-orders" --until -1h
}

copy() {
  o consume "$T-orders" --json | o produce "$T-copy" --json
  json 'del(.topic)' consume "$T-orders" | sort >original
  json 'del(.topic)' consume "$T-copy" | sort | cmp - original
}

transactions() {
  transfer 10 | o produce --transaction
  { transfer 5000; echo '{'; } | fails 'nothing was committed: line 3' o produce --transaction
  transfer 20 | o produce --transaction
  eventually 20 prints $'10\n20' o consume "$T-credits"
  prints 5000 o consume "$T-credits" --aborted
}

held_back() {
  exec 3> >(o produce --transaction --transactional-id "$T-slow")
  transfer 30 >&3
  eventually 20 notes "\"$T-slow\", open for" o consume "$T-credits"
  prints open json .transaction consume "$T-credits" --uncommitted --last 1
  o transactions list | grep "$T-slow"
  exec 3>&-
  prints 30 o consume "$T-credits" --from 6 --follow -n 1
}

group() {
  prints 10 o consume "$T-credits" --group "$T-g" -n 1
  prints $'20\n30' o consume "$T-credits" --group "$T-g"
  prints 0 json .lag.records groups describe "$T-g"
  o groups list | grep "$T-g"
  o groups move "$T-g" --to -1h --execute
  prints 10 o consume "$T-credits" --group "$T-g" -n 1
}

bench() { prints 5 json '.loads | length' bench --topic "$T-bench" --duration 300ms --megabytes 5; }

delete() {
  o topic trim "$T-credits" --before 4
  prints $'20\n30' o consume "$T-credits"
  o topic delete "$T-copy"
  eventually 20 fails 'there is no topic' o consume "$T-copy"
}

steps() {
  local name
  PROFILE=$1 T=ada-$RUN
  for name in topics mistyped records copy transactions held_back group bench delete; do
    step "$1/$name" "$name"
  done
}

if part apache; then
  apache_kafka
  "$BROKER" profile add apache -b "${ADDRESS[apache]}" >/dev/null 2>&1
  eventually 90 "$BROKER" topic list --profile apache >/dev/null 2>&1
  steps apache
  step apache/cluster_status o cluster status
  reap "$SPAWNED"
fi
if part open && broker main group.initial.rebalance.delay.ms=0; then
  "$BROKER" profile add open -b "$BOOTSTRAP" >/dev/null
  steps open
fi
if part secured && [ -z "$GIVEN" ] && [ "$NODES" = 1 ]; then
  PORT[secured]=$(free_port)
  node=(--config /dev/null --set node.id=1 --set "log.dirs=$OUT/data-secured" --set http.listener=
    --set "listeners=PLAINTEXT://127.0.0.1:${PORT[secured]}")
  "$BROKER" secure "${node[@]}" >secure.log
  broker secured group.initial.rebalance.delay.ms=0
  "$BROKER" user add ada --format java "${node[@]}" | "$BROKER" profile add secured - >>secure.log
  "$BROKER" allow ada read,write,all 'ada-*' "${node[@]}" >>secure.log
  steps secured
fi
