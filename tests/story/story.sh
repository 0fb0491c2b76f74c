# shellcheck shell=bash
bucket='s3://logs/prod?region=us-east-1&endpoint=http://10.0.0.254:9000'
secrets=(--login /mnt/s3.env --key-file /mnt/bucket.key)

chapter() { echo "$((SECONDS / 60)):$(printf %02d $((SECONDS % 60))) $*"; }

# in_manual fails unless a page other than the generated list has a command and each of its flags.
in_manual() { # WORD...
  local pages=() page word name=$1
  for page in "$repo"/docs/*.md; do [[ $page == */commands.md ]] || pages+=("$page"); done
  ! grep -qF "oncelog $1 ${2-}\`" "$repo/docs/commands.md" &&
    ! grep -qF "\`oncelog $1 ${2-} " "$repo/docs/commands.md" || name+=" ${2-}"
  grep -qF "oncelog $name" "${pages[@]}" || fail "the manual lacks: oncelog $name"
  for word; do
    [[ $word != --* ]] || grep -qF -- "$word" "${pages[@]}" || fail "the manual lacks $word"
  done
}

say() { # N REGEXP WORD...: root runs "oncelog WORD...", which succeeds with that output
  local out
  in_manual "${@:3}"
  echo "kafka-$1# oncelog ${*:3}" >>commands.log
  out=$(on "$1" oncelog "${@:3}" 2>&1) || fail "oncelog ${*:3} has failed on machine $1: $out"
  echo "$out" >>commands.log
  [[ $out =~ $2 ]] || fail "oncelog ${*:3} on machine $1: want /$2/, got: $out"
}

install_on() { on "$1" dpkg -i "/packages/$2.deb" &>>dpkg.txt; } # N PACKAGE
invite() { say "$1" olj1- invite; token=$(grep -o 'olj1-[^ ]*' commands.log | tail -1); }
healthy() { eventually "$app" on "$1" oncelog cluster; }
committed() { tail -1 committed.txt; }
has_passed() { (($(committed) > $1)); }
goes_on() { eventually "$app" has_passed $(($(committed) + 20)); }
runs() { [[ $(on "$1" journalctl -u oncelog | grep -c 'msg=ready') == "$2" ]]; } # N STARTS
versions_agree() { on 1 oncelog doctor --json | grep -q 'The release is v0\.[6-9]'; }
has_voters() { [ "$(on "$1" oncelog cluster | grep -c ' voter$')" = 3 ]; }

start_bucket() {
  mkdir -p s3/logs
  rclone --config /dev/null serve s3 --addr 10.0.0.254:9000 \
    --auth-key story,the-secret s3 &>s3.txt &
  printf 'AWS_ACCESS_KEY_ID=story\nAWS_SECRET_ACCESS_KEY=the-secret\n' >shared/s3.env
  head -c 32 /dev/urandom | base64 >shared/bucket.key
  chmod 600 shared/s3.env shared/bucket.key
}

start_application() {
  say 1 '' topic create numbers --partitions 1
  say 1 '' topic create copies --partitions 1
  say 1 '' user add app --out /mnt/app
  say 1 '' allow app read,write numbers copies --group copier \
    --transactional-id writer --transactional-id copier
  sed "s|/mnt/|$PWD/shared/|" shared/app/app.conf >app.conf
  mkfifo app.input
  echo 0 >committed.txt
  "$work/app" app.conf <app.input >>committed.txt 2>app.log &
  app=$!
  exec {input}>app.input
}

# v0.5.0 needs five steps to make the service a node.
join_old() { # N
  on "$1" systemctl stop oncelog
  on "$1" find /var/lib/oncelog -mindepth 1 -delete
  on "$1" sed -i /^node.id=/d /etc/oncelog/server.properties
  on "$1" runuser -u oncelog -- oncelog join "$token" --no-start \
    --config /etc/oncelog/server.properties &>>commands.log
  on "$1" systemctl start oncelog
}

begin_with_the_old_release() {
  chapter 'install v0.5.0 on two machines and secure it; join a third with this release'
  for n in 1 2 3; do boot $n; done
  install_on 1 old
  install_on 2 old
  install_on 3 new
  say 1 '' secure --listen :9092 --host 10.0.0.1
  say 1 '' secure apply
  start_application
  goes_on
  invite 1
  join_old 2
  say 3 'as node 3' join "$token"
  eventually "$app" has_voters 1
  healthy 1
  goes_on
}

upgrade() {
  chapter 'upgrade from v0.5.0'
  install_on 1 new
  install_on 2 new
  runs 2 2 || fail 'the package has restarted a node'
  say 1 'Restarted 3 nodes' cluster restart
  versions_agree
  say 1 'key of its own' secure apply
  goes_on
  # An upgrade keeps the settings, and only a new installation keeps deleted topics.
  say 1 $'(^|\n)0$' config get deleted.topic.retention.ms
  say 3 $'(^|\n)86400000$' config get deleted.topic.retention.ms
}

finds_the_node() { # N
  say "$1" 'ready|ok' health
  say "$1" SASL_SSL config get listeners
  say "$1" 'remote.log.storage.url=s3' config check
  say "$1" 20 backup list
  say "$1" numbers kafka-topics --list
  expect 0 'ready|ok' on "$1" runuser -u nobody -- oncelog health
  expect 1 sudo on "$1" runuser -u nobody -- oncelog topic list
}

day_two() {
  chapter 'a bucket'
  expect 1 'Nothing has changed' on 2 oncelog backup setup "$bucket"
  say 2 'works from nodes 1,2,3.*Wrote the backup' backup setup "$bucket" "${secrets[@]}"
  for n in 1 2 3; do finds_the_node $n; done

  chapter 'settings, and a rolling restart'
  say 3 'is in force' config set deleted.topic.retention.ms=86400000
  say 3 'cluster restart' config set auto.create.topics.enable=false
  say 3 'Restarted 3 nodes' cluster restart
  say 1 'the same settings' config diff
  goes_on

  chapter 'a deleted topic'
  say 1 '' topic create notes
  on 1 sh -c 'seq 100 | oncelog produce notes' &>>commands.log
  say 1 '' topic delete notes
  say 2 '' topic undelete notes
  [ "$(on 3 oncelog consume notes 2>/dev/null | sort -n)" = "$(seq 100)" ]
  goes_on
}

lose_one() {
  chapter 'a dead node'
  destroy 2
  goes_on
  expect 1 'node 2 is down' on 1 oncelog cluster restart
  boot 2
  install_on 2 new
  invite 1
  say 2 'as node 2' join "$token" --replace 2
  eventually "$app" has_voters 1
  healthy 1
  goes_on
}

lose_all() {
  chapter 'the loss of all three'
  sort -cnu committed.txt || fail 'a committed number was lost, and written again'
  saved=$(committed)
  say 1 'Wrote the backup' backup now
  for n in 1 2 3; do destroy $n; done
  for n in 1 2 3; do
    boot $n
    install_on $n new
  done
  # A service that has had a topic is never replaced.
  on 3 sh -c 'oncelog topic create trial && oncelog topic delete trial' &>>commands.log
  expect 1 'has topics' on 3 oncelog restore "$bucket" "${secrets[@]}"
  say 3 Purged topic purge trial
  expect 1 'has had a topic' on 3 oncelog restore "$bucket" "${secrets[@]}"
  eventually "$app" on 3 oncelog health
  destroy 3
  boot 3
  install_on 3 new

  local before
  before=$(wc -l <committed.txt)
  say 1 'clients keep their files' restore "$bucket" "${secrets[@]}"
  invite 1
  say 2 'as node 2' join "$token"
  say 3 'as node 3' join "$token"
  eventually "$app" has_voters 1
  healthy 1
  goes_on
  (($(sed -n "$((before + 1))p" committed.txt) > saved)) || fail 'the backup lacks a commit'
  say 2 'Wrote the backup' backup now
  say 2 $'(^|\n)false$' config get auto.create.topics.enable
}

count() {
  local topic
  exec {input}>&-
  wait "$app"
  for topic in numbers copies; do
    on 3 oncelog consume $topic 2>>commands.log >$topic.txt
    seq "$(wc -l <numbers.txt)" | cmp - $topic.txt
  done
  (($(wc -l <numbers.txt) >= $(committed)))
  chapter "$(wc -l <numbers.txt) records, each written once and copied once"
}

case_story() {
  trap '[ $? = 0 ] || { tail -n 15 ./*.log; for n in "${!init[@]}"; do
    on "$n" journalctl -n 6 -u "oncelog*"; done; }' EXIT
  mkdir shared
  new_network
  start_bucket
  begin_with_the_old_release
  upgrade
  day_two
  lose_one
  lose_all
  count
}
