# shellcheck shell=bash
# Assertions and reporting shared by tests/image and tests/dist.
passed=0 failed=0

fail() { echo "$*" >&2; exit 1; }
usage() { sed -n '2,/^[^#]/s/^# \?//p' "$0" >&2; exit 2; }

need_packages() { # PACKAGE...: installs missing Debian packages
  [ $EUID = 0 ] || fail "$0 must run as root: it creates namespaces and mounts"
  [ "$(dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>&1 | sort -u)" != installed ] || return 0
  apt-get update -qq
  apt-get -o DPkg::Lock::Timeout=600 install -y -qq --no-install-recommends "$@" >/dev/null
}

expect() { # CODE REGEXP COMMAND...: the command exits with CODE and its output matches
  local out code=0
  out=$("${@:3}" 2>&1) || code=$?
  [[ $code =~ ^$1$ && $out =~ $2 ]] || fail "${*:3}: want exit code $1 and /$2/, got $code: $out"
}

eventually() { # PID COMMAND...: the command succeeds within a minute and before process PID ends
  local deadline=$((SECONDS + 60))
  until "${@:2}" &>/dev/null; do
    if ((SECONDS > deadline)) || ! kill -0 "$1" 2>/dev/null; then
      "${@:2}" || fail "never succeeded: ${*:2}"
      return
    fi
    sleep 0.05
  done
}

mount_dev() { # ROOT
  local name
  mkdir -p "$1"/{dev,proc}
  for name in null zero urandom; do
    touch "$1/dev/$name"
    mount --bind /dev/$name "$1/dev/$name"
  done
  ln -sfn /proc/self/fd "$1/dev/fd"
}

# run_case runs this script again with --case, in new network, mount and process namespaces. Its
# ports, mounts and processes are invisible to the host and end with it.
run_case() { # NAME
  local began=$SECONDS
  if timeout -s KILL 300 unshare --net --mount-proc --pid --kill-child "$0" --case "$1" \
    </dev/null &>"$work/case.log"; then
    echo "PASS $1 ($((SECONDS - began)) s)"
    passed=$((passed + 1))
  else
    echo "FAIL $1"
    sed 's/^/    /' "$work/case.log"
    failed=$((failed + 1))
  fi
}

enter_case() { # NAME: runs case_NAME in an empty directory; a failure prints the *.log files there
  set -E
  trap 'echo "${BASH_SOURCE[0]##*/}:$LINENO: failed: $BASH_COMMAND" >&2' ERR
  trap '[ $? = 0 ] || tail -n 20 ./*.log 2>/dev/null' EXIT
  busybox ip link set lo up
  mkdir -p "$work/case"
  mount -t tmpfs -o mode=755 tmpfs "$work/case"
  cd "$work/case" || exit
  "case_$1"
  exit
}

run_cases() { # REGEXP
  local name
  for name in $(compgen -A function case_ | cut -c6- | grep -E "$1"); do run_case "$name"; done
  echo "$passed passed, $failed failed"
  ((passed > 0 && failed == 0))
}

# produce and consume use the tools in the directory $tools.
produce() { # ADDRESS RECORD
  echo "$2" | timeout 60 "$tools/kafka-console-producer" --bootstrap-server "$1" --topic records
}

consume() { # ADDRESS RECORD...: the topic starts with these records
  local got
  got=$(timeout 60 "$tools/kafka-console-consumer" --bootstrap-server "$1" --topic records \
    --partition 0 --offset earliest --max-messages $(($# - 1)) --timeout-ms 20000 | xargs)
  [ "$got" = "${*:2}" ] || fail "consumed \"$got\" from $1, want \"${*:2}\""
}
