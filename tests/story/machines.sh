# shellcheck shell=bash
# Throw-away Debian machines. Each boots systemd in a container, from copy-on-write views of the
# host's programs, and has a network namespace on one bridge. Machine N has the address 10.0.0.N.
declare -A container init

new_network() {
  mount -t tmpfs tmpfs /run # for the names of the namespaces, and away from the host's systemd
  ip link add lan type bridge
  ip address add 10.0.0.254/24 dev lan
  ip link set lan up
}

# cgroups prints this process's groups in the hierarchies that systemd manages.
cgroups() {
  local top
  for top in /sys/fs/cgroup{,/unified}; do
    [ ! -e $top/cgroup.controllers ] || echo "$top$(sed -n 's/^0:://p' /proc/self/cgroup)"
  done
  [ ! -d /sys/fs/cgroup/systemd ] ||
    echo "/sys/fs/cgroup/systemd$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)"
}

remove_cgroups() { # NAME
  local group
  for group in $(cgroups); do
    [ ! -d "$group/$1" ] || find "$group/$1" -depth -type d -delete
  done
}

new_root() { # DIR
  local dir
  for dir in usr etc var/lib/dpkg; do
    mkdir -p "$1"/{root,upper,work}/$dir
    mount -t overlay overlay \
      -o "lowerdir=/$dir,upperdir=$1/upper/$dir,workdir=$1/work/$dir" "$1/root/$dir"
  done
  for dir in bin sbin lib lib64; do ln -s usr/$dir "$1/root/$dir"; done
  mkdir -p "$1"/root/{root,var/log,var/tmp}
  # The host's services must not start, and the package's must.
  rm -rf "$1"/root/etc/{systemd/system/*,rc?.d/*,init.d/*,dpkg/dpkg.cfg.d/*,machine-id,fstab} \
    "$1"/root/usr/sbin/policy-rc.d
  touch "$1/root/etc/machine-id"
  rm -f "$1/root/etc/hostname"
}

boot() { # N: the directory "shared" is /mnt on each machine
  local dir
  dir=$(mktemp -d "$PWD/machine-$1.XXX")
  new_root "$dir"
  if [ ! -e "/run/netns/m$1" ]; then
    ip netns add "m$1"
    ip link add "m$1" type veth peer name eth0 netns "m$1"
    ip link set "m$1" master lan up
    ip -n "m$1" address add "10.0.0.$1/24" dev eth0
    ip -n "m$1" link set eth0 up
    ip -n "m$1" link set lo up
    ip -n "m$1" route add default via 10.0.0.254
  fi
  (
    [ -z "${input-}" ] || exec {input}>&- # the application must see its input end
    for group in $(cgroups); do
      mkdir -p "$group/${work##*/}/${dir##*/}"
      echo $BASHPID >"$group/${work##*/}/${dir##*/}/cgroup.procs"
    done
    exec systemd-nspawn --quiet --boot --keep-unit --register=no --console=read-only \
      --directory "$dir/root" --machine "${dir##*/}" --hostname "kafka-$1" --resolv-conf=off \
      --timezone=off --link-journal=no --network-namespace-path "/run/netns/m$1" \
      --bind "$PWD/shared:/mnt" --bind-ro "$work/packages:/packages"
  ) &>"boot-$1.txt" &
  container[$1]=$!
  eventually $! find_init "$1"
  eventually $! on "$1" systemctl is-active multi-user.target
}

find_init() { init[$1]=$(pgrep -P "${container[$1]}" -x systemd); }

on() { # N COMMAND...: runs it as root, in root's directory
  nsenter --all --target "${init[$1]}" --root --wdns=/root \
    env -i HOME=/root PATH=/usr/sbin:/usr/bin "${@:2}"
}

destroy() { # N: as by a power failure, after which the disk is gone
  kill -KILL "${init[$1]}"
  wait "${container[$1]}" || true
  unset "init[$1]"
}
