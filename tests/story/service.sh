# shellcheck shell=bash
# What administrators do to the service of one machine.

as_root() { on 1 sh -c "$1"; }
main_pid() { on 1 systemctl show --value --property MainPID oncelog; }

drop_in() { # LINE...
  on 1 mkdir -p /etc/systemd/system/oncelog.service.d
  printf '%s\n' '[Service]' "$@" | as_root 'cat >/etc/systemd/system/oncelog.service.d/own.conf'
  on 1 systemctl daemon-reload
}

flawed_variables() {
  chapter 'variables that systemd would drop'
  printf '\357\273\277KAFKA_LOG_RETENTION_MS=-1\r\n' | as_root 'cat >/etc/oncelog/environment'
  expect 1 'line 1: .*byte order mark' on 1 oncelog config check
  expect 1 'line 1: .*byte order mark' on 1 oncelog cluster restart
  expect 0 'would not start' on 1 dpkg -i /packages/new.deb
  expect 0 ready on 1 oncelog health
  expect 1 '' on 1 systemctl restart oncelog
  eventually $$ as_root 'journalctl -u oncelog | grep "would lack KAFKA_LOG_RETENTION_MS"'
  as_root 'echo export KAFKA_HEAP_OPTS=-Xmx1G >/etc/oncelog/environment'
  on 1 systemctl restart oncelog
  expect 1 'line 1: .*export' on 1 oncelog config check
  expect 1 'line 1: .*export' on 1 oncelog cluster restart
  on 1 rm /etc/oncelog/environment
}

by_hand() {
  chapter 'a broker that root starts'
  on 1 systemctl stop oncelog
  on 1 systemd-run --quiet --unit by-hand oncelog --config /etc/oncelog/server.properties
  eventually $$ on 1 oncelog health
  say 1 '' topic create kept
  on 1 systemctl stop by-hand
  expect 0 '^$' on 1 find /var/lib/oncelog ! -user oncelog

  on 1 systemd-run --quiet --unit by-hand --working-directory /root oncelog
  eventually $$ on 1 oncelog topic create leftover -b 127.0.0.1:9092
  on 1 systemctl stop by-hand
  on 1 systemctl start oncelog
  say 1 '' secure --listen :9092 --host 10.0.0.1
  say 1 '' secure apply
  on 1 test ! -e data/secure
  say 1 ready health
  say 1 kept topic list
  expect 1 'leave out -b' on 1 oncelog topic list -b 10.0.0.1:9092
}

drop_ins() {
  local pid
  chapter 'drop-ins'
  drop_in Environment=KAFKA_NUM_PARTITIONS=three
  expect 1 three on 1 oncelog cluster restart
  drop_in Environment=KAFKA_NUM_PARTITIONS=7
  say 1 Restarted cluster restart --needed
  say 1 $'(^|\n)7$' config get num.partitions

  as_root 'echo KAFKA_LOG_DIRS=/srv/data >/etc/default/oncelog'
  drop_in EnvironmentFile=/etc/default/oncelog
  expect 1 'as another node' on 1 oncelog cluster restart \
    --command-config /var/lib/oncelog/secure/admin.properties
  pid=$(main_pid)
  expect 0 'goes on running' on 1 dpkg -i /packages/new.deb
  [ "$(main_pid)" = "$pid" ] || fail 'the package has restarted a node that it cannot find'
  as_root 'systemctl stop oncelog && mkdir -p /srv && mv /var/lib/oncelog /srv/data'
  on 1 systemctl start oncelog
  say 1 kept topic list

  chapter 'a drop-in without D-Bus'
  on 1 systemctl mask --quiet --now dbus.socket dbus.service
  on 1 systemctl restart oncelog
  say 1 Restarted cluster restart
  drop_in EnvironmentFile=/etc/default/oncelog Environment=KAFKA_NUM_PARTITIONS=2
  expect 1 'unit has changed.*systemctl restart' on 1 oncelog cluster restart
}

secured_first() {
  local url=file:/mnt/bucket
  chapter 'machines that are secured before a restore or a join'
  boot 2
  boot 3
  install_on 2 new
  install_on 3 new
  on 2 sh -c 'install -d -o oncelog /mnt/bucket && oncelog topic create t &&
    echo paid | oncelog produce t' &>>commands.log
  on 2 sh -c 'echo offsets.retention.minutes=525600 >>/etc/oncelog/server.properties'
  say 2 'Wrote the backup' backup setup "$url"
  say 3 '' secure --listen :9092 --host 10.0.0.3
  say 3 '' secure apply
  on 2 sh -c 'echo listeners=PLAINTEXT://10.0.0.2:9092 >>/etc/oncelog/server.properties'
  on 2 systemctl restart oncelog
  say 2 olj1- invite --open --host 10.0.0.2
  expect 1 'would be open in that cluster' on 3 oncelog join \
    "$(grep -o 'olj1-[^ ]*' commands.log | tail -1)"
  expect 1 'would lack .* log.retention.ms' on 3 oncelog restore "$url" --set log.retention.ms=-1
  expect 1 'would lack .* log.retention.ms' on 3 env KAFKA_LOG_RETENTION_MS=-1 oncelog restore "$url"
  say 3 'stays secured.*stays stopped' restore "$url" --no-bucket
  expect 3 inactive on 3 systemctl is-active oncelog
  on 3 systemctl start oncelog
  say 3 paid consume t
  expect 1 'secured broker' on 2 oncelog topic list -b 10.0.0.3:9092

  destroy 2
  boot 2
  install_on 2 new
  say 2 '' secure --listen :9092 --host 10.0.0.2
  say 2 '' secure apply
  invite 3
  say 2 'as node 2' join "$token"
  say 2 paid consume t
}

case_service() {
  mkdir shared
  new_network
  boot 1
  install_on 1 new
  flawed_variables
  by_hand
  drop_ins
  secured_first
}
