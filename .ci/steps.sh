# The steps of .ci/run and .ci/long. Step NAME is the function step_NAME, with _ for -. It installs
# what it needs, and passes if it returns 0. Steps that use ../shared are skipped if it is missing;
# SUITES overrides the directory of the third-party client suites in it.
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
suites=${SUITES:-../shared/suites}
binary=$work/broker
broker_pid=

GOFLAGS+=' -vet=off' # step_lint runs vet

# The compiler and the linker spend a quarter of their time collecting garbage. This changes neither
# their output nor the environment of the tests.
GOFLAGS+=" '-toolexec=env GOGC=off GOMEMLIMIT=2GiB'"

# size SHORT LONG: prints the argument for the current form.
size() { if [ -z "$long" ]; then echo "$1"; else echo "$2"; fi; }

# With these variables, less time goes to the collector.
step_lint() { limit 30m env GOGC=400 GOMEMLIMIT=5GiB .ci/lint "$@"; }
step_quick_lint() { step_lint --quick; }

# The oldest Go to build releases with. The machine's own may lack its fixes.
step_vuln() { limit 15m env GOVERSION=go1.27.5 .ci/vuln; }

# Tests paste the commands that the product prints into these shells, if they are installed.
step_shells() { [ "$(id -u)" != 0 ] || { install zsh zsh && install fish fish; }; }

step_test() { noting_failures limit 25m go test ./...; }

# These suites in tests start clusters of real processes, and take most of the time of step_test.
process_suites='bucket|mirror|operations|tools|upgrade'

# The tests before a commit. They include one of those suites only if it has uncommitted changes.
step_quick_test() {
  local suite left_out=
  for suite in ${process_suites//|/ }; do
    [ -n "$(git status --porcelain "tests/$suite")" ] || left_out+=" tests/$suite"
  done
  echo "left to .ci/run:${left_out:- nothing}"
  noting_failures limit 20m go test \
    $(go list ./server ./... | grep -vxF "$(printf 'oncelog/%s\n' $left_out)")
}

step_exhaustive() {
  step_shells && noting_failures limit 60m env ONCELOG_EXHAUSTIVE=1 \
    go test -tags interop -timeout 30m ./...
}

# Only with all scripts does the suite check that they cover every version and error.
step_differential() { limit 15m env ONCELOG_EXHAUSTIVE=1 go test -count=1 ./tests/differential; }

step_manual() { limit 15m go test -count=1 -tags interop ./tests/docs; }
step_scripts() { limit 15m go test -count=1 -tags interop ./tests/ci; }
step_compat() { limit 15m go test -C tests/compat -count=1 ./...; }

# Debug information takes time to compile, and the reports do not need it. By default, every process
# would wait a second at its exit.
race=(env CGO_ENABLED=1 GOFLAGS="$GOFLAGS -gcflags=all=-dwarf=false" GORACE=atexit_sleep_ms=0)

# The short form leaves out the packages that are steps of their own in .ci/optional. The tests of
# server take longest, so they come first.
race_packages() {
  local separate=
  [ -n "$long" ] || separate=$(sed -nE 's#^race:([^ ]+).*#oncelog/\1#p' .ci/optional)
  go list -tags interop ./server ./... | grep -vxF "$separate"
}

step_race_build() { # compiles what step_race links
  limit 30m "${race[@]}" go list -race -tags interop -test -export \
    $(race_packages) >/dev/null
}

step_race() { # [PACKAGE]
  local packages=${1:+./$1}
  step_shells && noting_failures limit "$(size 25m 90m)" "${race[@]}" ONCELOG_EXHAUSTIVE="$long" \
    go test -race -tags interop -timeout "$(size 15m 60m)" -exec "'$PWD/.ci/shard'" \
    ${packages:-$(race_packages)}
}

step_crash() {
  limit 30m env ONCELOG_EXHAUSTIVE=1 CRASH_KILLS="$(size 10 200)" \
    go test -count=1 -timeout 30m -v ./tests/crash
}

step_standby() { limit 60m go test -count=1 -timeout 60m ./tests/mirror -run Standby -kills 200; }

step_torture() {
  limit "$(size 10m 20m)" go test -tags torture -timeout 20m ./tests/torture \
    -duration "$(size 45s 10m)"
}

step_chaos() {
  install strace strace && { [ -z "$long" ] || jdk; } &&
    limit "$(size 10m 20m)" go test -tags chaos -timeout 20m ./tests/chaos \
      -java="$(size false true)" -duration "$(size 25s 10m)"
}

step_sim() { limit "$(size 20m 60m)" tests/sim/run 1 "$(size 20 500)"; }
step_scenarios() { limit 20m tests/sim/run --scenarios; }
step_mutant() { limit 30m tests/sim/run --mutants "$1"; }
step_mutants() { limit 6h tests/sim/run --mutants; }

# Coverage guidance needs another compilation of the whole tree, which a short run does not repay.
# A run of a target takes from microseconds to 30 ms, so the count alone could take hours.
step_fuzz() {
  limit "$(size 20m 3h)" .ci/fuzz $(size '--unguided 5000x' '--at-most 2m 500000x') "$@"
}

step_bit_flips() {
  limit 30m env ONCELOG_FLIPS="$(size 40 1000)" \
    go test -count=1 -timeout 30m -run TestBitFlips ./tests/upgrade
}

# The short form upgrades from the last release, and the long one from each since v0.4.0.
step_rolling_upgrade() {
  local release
  for release in $(sed -n "$(size '$p' '/^v0.4.0 /,$p')" tests/upgrade/releases | cut -d' ' -f1); do
    limit 15m go test -count=1 ./tests/upgrade -run TestRollingUpgrade -roll-from "$release" ||
      return
  done
}

step_startup_cases() {
  # These two expect a node with three voters to run alone. tests/operations checks that it waits.
  present "$suites/../startup-cases" && install python3 python3 && build &&
    limit 5m "$suites/../startup-cases/run-cases" "$binary" \
      '^(?!cluster-node-(variables|broker-only)$)'
}

step_faults() {
  present "$suites/../faults" && install python3 python3 && build &&
    limit 5m "$suites/../faults/run" "$binary"
}

# Every test must pass that passes against Kafka.
step_kgo() {
  present "$suites" && start_broker || return
  limit 10m "$suites/kgo" "$bootstrap" >"$work/kgo.out" 2>"$work/kgo.err"
  local missed
  missed=$(awk '
    FNR == NR { if ($1 == "PASS") want[$2] = 1; next }
    $1 ~ /^(PASS|FAIL|SKIP)$/ { got[$2] = $1; if ($1 == "FAIL") print "FAIL " $2 }
    END {
      for (t in want) if (got[t] != "PASS" && got[t] != "FAIL")
        print (t in got ? got[t] : "MISSING") " " t
    }
  ' "$suites/baseline/kgo.txt" "$work/kgo.out")
  tail -1 "$work/kgo.out"
  [ -z "$missed" ] && [ -s "$work/kgo.out" ] || { cat "$work/kgo.err"; echo "$missed"; return 1; }
}

step_kcat() { present "$suites" && start_broker && limit 5m "$suites/kcat" "$bootstrap"; }

step_java_clients() {
  local some=(4.4.0 --only '^(produce_|topic_codec_|consume_|classic_|commit_|offsets_|txn_)')
  [ -z "$long" ] || some=(4.4.0 3.9.1 2.8.2 "${some[@]:1}")
  present "$suites" && jdk && start_broker &&
    limit "$(size 10m 30m)" "$suites/java-clients" "$bootstrap" "${some[@]}"
}

# After the client suites, the broker must use no CPU, keep no goroutines or sockets of past
# clients, have logged no error, and stop cleanly.
step_quiet() {
  start_broker || return
  local goroutines sockets t1 t2 ms
  sleep 5
  goroutines=$(curl -fsS "$http/metrics" | awk '$1=="go_goroutines"{print $2}')
  sockets=$(find "/proc/$broker_pid/fd" -lname 'socket:*' | wc -l)
  t1=$(awk '{print $14+$15}' "/proc/$broker_pid/stat")
  sleep 10
  t2=$(awk '{print $14+$15}' "/proc/$broker_pid/stat")
  ms=$(( (t2 - t1) * 1000 / $(getconf CLK_TCK) ))
  echo "goroutines $goroutines, sockets $sockets, CPU in 10 s: $ms ms"
  grep -E 'level=(WARN|ERROR)' "$work/broker.log" | head -50
  stop_broker && ! grep -q 'level=ERROR' "$work/broker.log" &&
    [ "$goroutines" -lt 100 ] && [ "$sockets" -lt 20 ] && [ "$ms" -lt 100 ]
}

# The suites share one broker, so that step_quiet sees what all of them have left behind.
step_clients() {
  local rc=0 part
  present "$suites" || return
  for part in kgo kcat java_clients quiet; do
    "step_$part" && continue
    echo "${part//_/-} failed"
    rc=1
  done
  return $rc
}

step_client_examples() {
  jdk && nodejs && python315 &&
    stop_broker && start_broker &&
    limit 10m env ONCELOG="$binary" examples/clients/run "$bootstrap" && stop_broker &&
    limit 5m env ONCELOG="$binary" examples/faults/run java python
}

step_browser() { # only the long form follows every link
  install chromium chromium && nodejs && build &&
    limit 10m env ONCELOG_BROKER="$binary" SKIP="$(size '^TestBrowser$' '')" tests/console/run
}

unpack_prometheus() { # installing its package would start a Prometheus
  [ ! -x "$work/prometheus/usr/bin/promtool" ] || return 0
  (cd "$work" && { apt-get download -qq prometheus ||
    { apt-get update -qq && apt-get download -qq prometheus; }; } &&
    dpkg -x prometheus_*.deb prometheus)
}

step_alerts() {
  unpack_prometheus &&
    "$work/prometheus/usr/bin/promtool" check rules packaging/alerts.yaml &&
    "$work/prometheus/usr/bin/promtool" test rules packaging/alerts_test.yaml
}

step_prometheus() {
  unpack_prometheus && limit 15m env PROMETHEUS="$work/prometheus/usr/bin/prometheus" \
    go test -count=1 -tags prometheus ./tests/operations -run Prometheus
}

step_postgres() { # RUNLEVEL keeps the package from starting a server
  RUNLEVEL=1 install pg_createcluster postgresql &&
    RUNLEVEL=1 install /usr/sbin/pgbouncer pgbouncer && python315 &&
    python3 -m venv "$work/orders" && build &&
    limit 5m "$work/orders/bin/pip" install -qr examples/orders/requirements.txt || return
  limit "$(size 15m 90m)" env ONCELOG_BROKER="$binary" PYTHON="$work/orders/bin/python" \
    go test -count=1 -timeout 90m -parallel 6 -tags postgres ./tests/postgres \
    -kills "$(size 25 1000)" # most of these tests only wait
}

# The servers run as another user, who must reach their programs.
step_postgres_newest() {
  { command -v micromamba >/dev/null || skip "it needs micromamba"; } &&
    conda_install postgres postgresql && chmod a+x "$work" &&
    POSTGRES_BIN=$work/conda-postgres/bin step_postgres
}

# The short form has one test for each way in which a pod starts or stops.
step_chart() {
  present "$suites/../kubernetes" && as_root && conda rclone rclone &&
    install nc.openbsd netcat-openbsd &&
    limit 40m tests/chart/run "$suites/../kubernetes/cluster" \
      -test.run "$(size 'Render|BadRelease|Declaration|Backup|EmptyPod' .)"
}

step_s3() { # only the long form repeats everything on the second server
  conda weed rclone seaweedfs || return
  local tests=(limit 30m env ONCELOG_BROKER="$binary")
  build && "${tests[@]}" S3_SERVER=rclone go test -count=1 -timeout 30m ./tests/bucket \
    -points "$(size 2 100)" -churned "$(size 3 50)" -skip '^TestKilled$' &&
    # Each kill verifies the whole bucket, so the time of one run grows with the square of -kills.
    "${tests[@]}" S3_SERVER=rclone go test -count="$(size 1 20)" -timeout 30m ./tests/bucket \
      -run '^TestKilled$' -kills "$(size 3 5)" &&
    "${tests[@]}" S3_SERVER=weed go test -count=1 -timeout 30m ./tests/bucket \
      -run "$(size 'Points/1|Answers' .)" -churned "$(size 3 50)"
}

suite() { build && limit "$1" env INSTALL=1 tests/suites/run --binary "$binary" "${@:2}"; }

step_kfake() { suite 7m kfake; }
step_everyday() { suite 7m everyday; }
step_locked() { suite 7m locked:kgo,sarama,java-4.4.0,python-confluent; }

step_suite() {
  case $1 in
    codecs | rust) at_least cargo 1.100 rust ;;
    consoles) nodejs && conda python3.14 python=3.14 ;;
    librdkafka | nestjs | node) nodejs ;;
  esac && jdk && python315 && suite 2h "$1"
}

step_workflows() {
  conda actionlint actionlint shellcheck && limit 5m actionlint
}

step_image() { as_root && limit 15m tests/image/run; }

# The engine has no network, so everything is installed and compiled before it starts.
step_docker() {
  present "$suites/../docker" && as_root && install kcat kcat && install curl curl &&
    limit 10m go build -C tests/docker/testdata/testcontainers -o "$work/testcontainers" &&
    limit 45m "$suites/../docker/docker-engine" . tests/docker/run "$work/testcontainers"
}

step_dist() {
  as_root || return
  if [ -z "$long" ]; then
    limit 20m env ARCHS="$(go env GOARCH)" tests/dist/run
  else
    limit 60m tests/dist/run --cold
  fi
}

step_story() {
  as_root && conda rclone rclone && limit 30m tests/story/run
}

jdk() { at_least javac 25 openjdk=25 && install mvn maven; }
nodejs() { at_least node 26 nodejs=26 && install npm npm; }
python315() { at_least python3 3.15 python=3.15; }

# Each step builds anew, because the tree may have changed since the last one.
build() { limit 10m go build -o "$binary" ./cmd/broker; }

# start_broker starts a broker on free ports unless one runs. Sets broker_pid, bootstrap and http.
# tests/suites/kgo/suite.sh explains the delivery limit.
start_broker() {
  [ -z "$broker_pid" ] || return 0
  build || return
  rm -rf "$work/data"
  : >"$work/broker.log"
  "$binary" --set listeners=PLAINTEXT://127.0.0.1:0 --set log.dirs="$work/data" \
    --set http.listener=127.0.0.1:0 --set group.share.delivery.count.limit=10 \
    --config /dev/null --set node.id=1 --set num.partitions=4 2>"$work/broker.log" &
  broker_pid=$!
  local ready= i
  for i in $(seq 200); do
    ready=$(grep -m1 'msg=ready ' "$work/broker.log") && break
    kill -0 "$broker_pid" 2>/dev/null || break
    sleep 0.1
  done
  bootstrap=$(sed -nE 's/.*listeners=[A-Z_]+:\/\/([^, ]+).*/\1/p' <<<"$ready")
  http=$(sed -nE 's/.* http=([^ ]+).*/\1/p' <<<"$ready")
  [ -n "$bootstrap" ] || { cat "$work/broker.log"; stop_broker; return 1; }
  "$binary" health "$http" >/dev/null
}

stop_broker() {
  [ -n "$broker_pid" ] || return 0
  local pid=$broker_pid rc; broker_pid=
  kill -TERM "$pid" 2>/dev/null
  wait "$pid"; rc=$?
  [ $rc = 0 ] || echo "the broker ended with $rc"
  return $rc
}

trap 'stop_broker; clean_up' EXIT
