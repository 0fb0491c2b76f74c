# shellcheck shell=bash
broker=127.0.0.1:9092

unpack() { # ARCH DIR
  mkdir "$2"
  tar -xf "$work"/first/dist/*-"$1".tar.gz -C "$2" --strip-components 1
}

case_reproducible() {
  diff -r "$work"/{first,'second clone'}/dist
  expect 0 '^$' git -C "$work/first" status --porcelain
}

case_contents() {
  local -A machine=([amd64]=3e [arm64]=b7)
  local each file module
  for each in $ARCHS; do
    expect 0 "$each.tar.gz: OK.*$each.deb: OK" env -C "$work/first/dist" sha256sum -c SHA256SUMS
    expect 0 "^$each$" dpkg-deb -f "$work"/first/dist/*_"$each".deb Architecture
    unpack "$each" "$each"
    dpkg-deb -x "$work"/first/dist/*_"$each".deb "deb-$each"
    expect 0 "${machine[$each]}" od -An -tx1 -j18 -N1 "$each/bin/oncelog"
    for file in bin/oncelog share/man/man1/oncelog.1.gz \
      share/{doc/oncelog/THIRD-PARTY-NOTICES,bash-completion/completions/oncelog}; do
      cmp "$each/$file" "deb-$each/usr/$file"
    done
    go version -m "$each/bin/oncelog" | awk '$1 == "dep" { print $2 "@" $3 }' | grep . >modules
    while read -r module; do
      grep -qF "==== $module/" "$each/share/doc/oncelog/THIRD-PARTY-NOTICES" ||
        fail "no notice: $module"
    done <modules
  done
  expect 0 "$(git -C "$work/first" rev-parse --short=12 HEAD)" "$arch/bin/oncelog" version
  expect 0 '\.SS "topic create' zcat "$arch/share/man/man1/oncelog.1.gz"
  expect 0 oncelog bash \
    -c ". $arch/share/bash-completion/completions/oncelog && complete -p oncelog"
}

case_version_sorts_between_releases() {
  local version last
  version=$(dpkg-deb -f "$work"/first/dist/*_"$arch".deb Version)
  last=$(awk 'END { print substr($1, 2) }' "$work/first/tests/upgrade/releases")
  dpkg --compare-versions "$version" gt "$last"
  dpkg --compare-versions "$version" le "${version%%'~'*}"
}

case_commented_defaults_are_true() {
  local file=tree/etc/oncelog/server.properties key value
  unpack "$arch" tree
  sed '/Example:$/,+1d' $file | grep '^#[a-z]' | while IFS='#=' read -r _ key value; do
    expect 0 "^$value$" tree/bin/oncelog config get "$key" --config $file
  done
}

case_deb() {
  prefix=/usr tools=root/usr/lib/oncelog/bin
  local config=root/etc/oncelog/server.properties
  local enabled=root/etc/systemd/system/multi-user.target.wants/oncelog.service
  new_system
  install_deb "$work"/first/dist/*_"$arch".deb
  expect 0 '^$' inside dpkg --verify oncelog
  expect 0 '^$' inside systemd-analyze verify oncelog.service
  test -L $enabled
  start_service
  inside oncelog health
  produce $broker one
  consume $broker one
  expect 0 '^oncelog$' inside stat -c %U /var/lib/oncelog/records-0

  # An upgrade under a running broker keeps the data and the administrator's choices.
  echo log.retention.hours=24 >>$config
  rm $enabled
  install_deb "$work"/next/*.deb
  expect 0 '^oncelog v999\.0\.0[[:space:]]' inside oncelog version
  produce $broker two
  stop_service
  grep -qx log.retention.hours=24 $config
  test ! -L $enabled
  start_service
  consume $broker one two
  stop_service

  inside dpkg --remove oncelog
  expect 0 '^$' find upper/usr -name '*oncelog*'
  test -f $config
  inside dpkg --purge oncelog
  test ! -e $config
  install_deb "$work"/next/*.deb
  start_service
  consume $broker one two
}

upgrade_after() { # SIGNAL
  prefix=/usr tools=root/usr/lib/oncelog/bin
  local group=("$tools/kafka-console-consumer" --bootstrap-server "$broker" --topic records
    --group readers --from-beginning --max-messages 1 --timeout-ms 30000)
  new_system
  install_deb "$work"/first/dist/*_"$arch".deb
  echo group.initial.rebalance.delay.ms=0 >>root/etc/oncelog/server.properties
  install "$work/previous" root/tmp/broker
  spawn /tmp/broker --config /etc/oncelog/server.properties
  eventually $service inside /tmp/broker health
  produce $broker before
  expect 0 before "${group[@]}"
  kill -s "$1" $service
  wait $service || [ "$1" = KILL ]
  start_service
  produce $broker after
  consume $broker before after
  expect 0 after "${group[@]}"
  kill $service
  wait $service
  inside oncelog check /var/lib/oncelog
}
case_previous_release_stopped() { upgrade_after TERM; }
case_previous_release_killed() { upgrade_after KILL; }

case_archive() {
  prefix=/usr/local tools=root/usr/local/lib/oncelog/bin
  new_system
  unpack "$arch" root/tmp/release
  expect 1 'run as root' inside setpriv --reuid 65534 --regid 65534 \
    --clear-groups /tmp/release/install
  inside /tmp/release/install
  inside systemd-sysusers
  expect 0 '^$' inside systemd-analyze verify oncelog.service
  start_service
  produce $broker one
  echo '# mine' >>root/etc/oncelog/server.properties
  inside /tmp/release/install
  stop_service
  start_service
  consume $broker one
  stop_service
  inside /tmp/release/uninstall
  expect 0 '^$' find upper/usr ! -type d
  grep -qx '# mine' root/etc/oncelog/server.properties
  test -d root/var/lib/oncelog/records-0
}

case_make_install() {
  tools=prefix/lib/oncelog/bin
  make -s -C "$work/first" install PREFIX="$PWD/prefix"
  prefix/bin/oncelog --config prefix/etc/oncelog/server.properties &>broker.log &
  service=$!
  eventually $service prefix/bin/oncelog health
  produce $broker one
  consume $broker one
  stop_service
  make -s -C "$work/first" uninstall PREFIX="$PWD/prefix"
  expect 0 '^$' find prefix/{bin,lib,share} ! -type d
  test -d prefix/var/lib/oncelog/records-0
}

case_make_install_equals_archive() {
  make -s -C "$work/first" install PREFIX=/usr DESTDIR="$PWD/staged here"
  unpack "$arch" tree
  for dir in bin lib share; do diff -r --no-dereference tree/$dir "staged here/usr/$dir"; done
  diff -r tree/etc 'staged here/etc'
  expect 2 'absolute path' env PREFIX=relative tree/install
}
