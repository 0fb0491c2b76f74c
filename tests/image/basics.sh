# shellcheck shell=bash
# The entry point, the user, the volume and signals.

# The limit only catches an accident. Raise it in the commit of a dependency that needs more.
case_size() {
  [ "$(du -sb "$rootfs" | cut -f1)" -lt 80000000 ] || fail 'the image has 80,000,000 bytes or more'
}

case_notices() {
  expect 0 'bash=.*busybox=.*glibc=.*tini=.*Go runtime.*hashicorp/raft@' \
    run sh -c 'zcat /usr/share/doc/oncelog/*.gz | grep ^=====.*[a-z]'
}

case_defaults() {
  up --read-only -v data:/var/lib/oncelog
  advertises 9092 'localhost:9092 .id: 1 '
  round_trip localhost:9092
  healthy
  inside /broker health
  stop
  grep -q msg=stopped stderr.log
  quiet
  expect 0 '^65532:65532$' stat -c %u:%g data/meta.properties
  expect 0 '' run -v data:/var/lib/oncelog check /var/lib/oncelog
  up -v data:/var/lib/oncelog serve
  consume localhost:9092 hello
}

case_flags() {
  up --set node.id=7 --set http.listener=:9700 --log-format json --log-level error
  grep -qF '"msg":"[KafkaServer id=7] started"}' stdout.log
  healthy
  stop
  up --set http.listener= --set listeners=PLAINTEXT://:9192
  healthy
}

case_commands() {
  expect 3 '^a b$' run sh -c 'echo "$0"; exit 3' 'a b'
  expect 0 '^x=y$' run A=x=y bash -c 'echo $A'
  expect 0 '^oncelog ' run --version
  expect 0 '^oncelog ' run oncelog version
  expect 0 '^oncelog ' run --entrypoint /broker version
  expect 0 /var/lib/oncelog run config get log.dirs
  expect 2 'chekc.*check' run chekc
  expect 1 '' run health
  expect 1 'USAGE' run kafka-server-start
}

case_failed_start() {
  expect 1 $'^[^\n]*num.partitions[^\n]*$' run -e KAFKA_NUM_PARTITIONS=many
  mkdir of-root
  expect 1 65532 run -v of-root:/var/lib/oncelog
}

case_other_user() {
  up --user 1000:0
  round_trip localhost:9092
  healthy
}

case_orphans_are_reaped() {
  up
  eventually $runtime inside test ! -e "/proc/$(inside sh -c 'sleep 0.2 & echo $!')"
}

case_only_advertised_listeners() {
  up -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.2:19092
  advertises 9092 127.0.0.2:19092
  advertises 19092 127.0.0.2:19092
  round_trip localhost:9092
  quiet
}

case_only_listeners() {
  up -e KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092
  advertises 9092 localhost:9092
}

# Earlier images overrode log.dirs and node.id of a --config file, so the data are in the volume.
case_config_file_keeps_the_volume() {
  up -v data:/var/lib/oncelog
  produce localhost:9092 old
  stop
  printf '%s\n' node.id=4 log.dirs=/tmp/kraft-combined-logs >file
  up -v data:/var/lib/oncelog -v file:/server.properties --config server.properties
  consume localhost:9092 old
  grep -q 'WARN.*keeping the data' stderr.log
}
