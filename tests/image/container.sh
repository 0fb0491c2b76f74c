# shellcheck shell=bash
# A minimal container runtime. It takes the user, environment, volume, entry point and health check
# from the Dockerfile. Containers share the case's network namespace, which has loopback only.

instruction() { sed -n "s/^$1 //p" "$repo/Dockerfile" | sed 's/.*\["\(.*\)"\]/\1/'; }

# mount_volume mounts ./SOURCE. Like a named volume, a missing one starts as a copy of the target.
mount_volume() { # SOURCE:TARGET
  local source=${1%%:*} target=$root${1#*:}
  if [ -f "$source" ]; then touch "$target"; else mkdir -p "$target"; fi
  [ -e "$source" ] || cp -a "$target" "$source"
  mount --bind "$source" "$target"
}

# create takes docker's -e, -v, --user, --entrypoint and --read-only, then the command.
create() {
  local layer entrypoint volume mode=rw
  layer=$(mktemp -d -p "$PWD")
  root=$layer/root user=$(instruction USER) entrypoint=$(instruction ENTRYPOINT)
  mapfile -t environment < <(instruction ENV)
  mkdir "$layer"/{root,upper,work}
  mount -t overlay overlay -o "lowerdir=$rootfs,upperdir=$layer/upper,workdir=$layer/work" "$root"
  mount_dev "$root"
  printf '127.0.0.1 localhost\n127.0.0.2 kafka\n' >"$root/etc/hosts"
  : >"$root/etc/resolv.conf"
  while :; do
    case ${1:-} in
      -e) environment+=("$2"); shift ;;
      -v) mount_volume "$2"; shift ;;
      --user) user=$2; shift ;;
      --entrypoint) entrypoint=$2; shift ;;
      --read-only) mode=ro ;;
      *) break ;;
    esac
    shift
  done
  volume=$(instruction VOLUME)
  mountpoint -q "$root$volume" || mount_volume "$(sha256sum <<<"$layer" | cut -c-64):$volume"
  mount -o "remount,bind,$mode" "$root"
  command=("$entrypoint" "$@")
  as_user=(chroot --userspec "$user" "$root" /usr/bin/env -i "${environment[@]}")
}

attach() {
  exec unshare --uts --pid --kill-child --mount-proc="$root/proc" \
    sh -c 'busybox hostname kafka && exec "$@"' - "${as_user[@]}" "${command[@]}"
}

start() { # starts the container that was created last; sets pid to its process 1
  : >stdout.log 2>stderr.log
  attach >>stdout.log 2>>stderr.log &
  runtime=$!
  eventually $runtime find_pid
}

find_pid() {
  pid=$(grep -ls "^PPid:.$runtime\$" /proc/[0-9]*/status | cut -d/ -f3) || true
  [ "$(readlink "/proc/$pid/root")" = "$root" ]
}

run() (create "$@"; attach)
detach() { create "$@"; start; }
await() { eventually $runtime grep -qF "$1" stdout.log; }
up() { detach "$@"; await 'Kafka Server started'; }
inside() { nsenter -t "$pid" --mount --uts --pid "${as_user[@]}" "$@"; }
healthy() { inside "$(instruction HEALTHCHECK)"; }
quiet() { ! grep -v 'level=INFO' stderr.log || fail 'the log has warnings or errors'; }

stop() {
  kill -s "$(instruction STOPSIGNAL)" "$pid"
  wait $runtime || fail "the container exited with $?"
}

copy_in() { # MODE PATH: from standard input, as root
  cat >"$root$2.new"
  chmod "$1" "$root$2.new"
  mv "$root$2.new" "$root$2"
}

publish() { # HOST_PORT CONTAINER_PORT: on 127.0.0.1
  busybox nc -ll -p "$1" -e busybox nc 127.0.0.2 "$2" &
  eventually $! nc.openbsd -z 127.0.0.1 "$1"
}

round_trip() { produce "$1" hello; consume "$1" hello; }

advertises() { # PORT REGEXP
  expect 0 "^$2" inside kafka-broker-api-versions --bootstrap-server "kafka:$1"
}
