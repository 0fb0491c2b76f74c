# shellcheck shell=bash
# A throw-away Debian system, and the part of systemd that runs a Type=notify unit.

# new_system creates ./root from copy-on-write views of the host's programs and package database.
# /run is empty, so maintainer scripts cannot reach the host's systemd.
new_system() {
  local dir
  root=$PWD/root
  for dir in usr etc var/lib/dpkg; do
    mkdir -p {root,upper,work}/$dir
    mount -t overlay overlay -o "lowerdir=/$dir,upperdir=$PWD/upper/$dir,workdir=$PWD/work/$dir" \
      root/$dir
  done
  for dir in bin sbin lib lib64; do ln -s usr/$dir root/$dir; done
  mkdir -m 1777 root/{run,tmp,var/log,var/tmp}
  mount_dev root
  mount -t proc proc root/proc
  rm -f root/etc/dpkg/dpkg.cfg.d/* # slim systems exclude /usr/share/doc
}

inside() { chroot "$root" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin "$@"; }
install_deb() { cp "$1" root/tmp/oncelog.deb; inside dpkg -i /tmp/oncelog.deb; }
unit() { sed -n "s/^$1=//p" "$root$prefix/lib/systemd/system/oncelog.service"; }

spawn() { # COMMAND...: with the unit's user, directories and umask
  inside install -d -o "$(unit User)" -g "$(unit Group)" "/var/lib/$(unit StateDirectory)"
  (
    umask "$(unit UMask)"
    exec chroot "$root" setpriv --reuid "$(unit User)" --regid "$(unit Group)" --init-groups \
      --no-new-privs --bounding-set -all \
      env -i -C "$(unit WorkingDirectory)" NOTIFY_SOCKET=/run/notify "$@"
  ) &>broker.log &
  service=$!
}

start_service() {
  local command
  rm -f root/run/notify notified
  (umask 0; exec nc.openbsd -dklUu root/run/notify >notified) &
  eventually $! test -S root/run/notify
  read -ra command <<<"$(unit ExecStart)"
  spawn "${command[@]}"
  eventually $service grep -q READY=1 notified
}

stop_service() {
  kill -TERM $service
  wait $service || fail "the service exited with $?"
  ! grep -v level=INFO broker.log || fail 'the log has warnings or errors'
}
