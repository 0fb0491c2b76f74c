# Functions shared by the suites. `run` sources this file and one suite.sh in a subshell, with:
#   SUITE     the suite's name; DIR is its directory
#   PARTS     the selected parts, empty for all
#   ONLY      a regular expression for step names, empty for all
#   GIVEN     name=address of external brokers; if empty, the suite starts its own
#   BROKER    the binary under test
#   NODES     the number of nodes of each broker
#   CACHE     the directory for downloads and builds
#   OUT       the directory for the logs of this run
# A suite sets up with need, build and broker, and reports results with step, record or collect.
# `run` then calls finish.
set -uo pipefail
DIR=$SUITES/$SUITE
RUN=$(date +%s)-$$ # makes names unique, so that a suite can run twice against one broker
JAVA_FLAGS="-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Djava.awt.headless=true"
declare -A ADDRESS=() PORT=() PID=() SETTINGS=() LOGGED=()
REPLICAS=$((NODES < 3 ? NODES : 3))
missing=0
: >"$OUT/steps"; : >"$OUT/processes"

say() { echo "$SUITE: $*" >&2; }
die() { say "$@"; exit 2; }
part() { [ ${#PARTS[@]} -eq 0 ] || [[ " ${PARTS[*]} " == *" $1 "* ]]; }
wanted() { [[ $1 =~ ${ONLY:-.} ]]; }

# --- Prerequisites. A suite that lacks one is reported as not run rather than as failed.

declare -A debian=([java]=openjdk-17-jdk-headless [javac]=openjdk-17-jdk-headless [mvn]=maven
  [python3]=python3-venv [node]=nodejs [npm]=npm [jq]=jq [initdb]=postgresql [cargo]=cargo
  [kcat]=kcat [cc]=gcc [c++]=g++ [make]=make [perl]=perl [curl]=curl [pkg-config]=pkg-config
  [zlib.h]=zlib1g-dev [openssl/ssl.h]=libssl-dev [zstd.h]=libzstd-dev [lz4.h]=liblz4-dev
  [sasl/sasl.h]=libsasl2-dev [curl/curl.h]=libcurl4-openssl-dev
  [rapidjson/document.h]=rapidjson-dev)

# have THING: succeeds if the command or C header is installed.
have() {
  case $1 in
    *.h) [ -n "$(find /usr/include /usr/local/include -path "*/$1" -print -quit 2>/dev/null)" ];;
    *) command -v "$1" >/dev/null;;
  esac
}

# need THING...: requires these commands and headers. INSTALL=1 installs them (Debian, as root).
need() {
  local t lack=() packages=()
  for t; do have "$t" || { lack+=("$t"); packages+=("${debian[$t]:-$t}"); }; done
  [ ${#lack[@]} -gt 0 ] || return 0
  if [ -n "${INSTALL:-}" ]; then
    { apt-get install -y -qq "${packages[@]}" ||
      { apt-get update -qq && apt-get install -y -qq "${packages[@]}"; }; } >"$OUT/apt" 2>&1 &&
      return 0
    tail -3 "$OUT/apt" >&2
  fi
  say "needs ${lack[*]} (on Debian: apt-get install ${packages[*]})"
  exit 3
}

# build KEY FUNCTION [ARGUMENT]...: runs FUNCTION in a new cache directory, and sets BUILD to that
# directory. The result is reused until the function's text or arguments change.
build() {
  local key=$1 stamp; shift
  stamp=$({ declare -f "$1"; echo "$@"; } | cksum)
  BUILD=$CACHE/$key
  [ "$(cat "$BUILD/.built" 2>/dev/null)" = "$stamp" ] && return
  say "building $key"
  rm -rf "$BUILD"; mkdir -p "$BUILD"
  (set -e; cd "$BUILD"; "$@") >"$OUT/build" 2>&1
  [ $? = 0 ] || { tail -20 "$OUT/build" >&2; die "could not build $key, see $OUT/build"; }
  echo "$stamp" >"$BUILD/.built"
}

# --- Brokers.

free_port() {
  local p
  while p=$((RANDOM % 10000 + 20000)); (exec 3<>"/dev/tcp/127.0.0.1/$p") 2>/dev/null; do :; done
  echo "$p"
}

# broker NAME [KEY=VALUE]...: starts an empty broker with these settings, unless GIVEN names one.
# Sets ADDRESS[NAME], and also BOOTSTRAP if NAME is main. Settings with spaces go into the file
# OUT/NAME.properties. In a cluster, NAME is the first node.
broker() {
  local name=$1 kv node; shift
  for kv in $GIVEN; do [ "${kv%%=*}" = "$name" ] && ADDRESS[$name]=${kv#*=}; done
  if [ -z "${ADDRESS[$name]:-}" ]; then
    [ -z "$GIVEN" ] || {
      say "no broker given as $name: its steps are skipped; it would be started with $*"; return 1
    }
    for node in $(nodes "$name"); do
      PORT[$node]=${PORT[$node]:-$(free_port)} SETTINGS[$node]="$* ${SETTINGS[$node]:-}" \
        ADDRESS[$node]=127.0.0.1:${PORT[$node]}
    done
    [ "$NODES" = 1 ] || cluster_settings "$name"
    for node in $(nodes "$name"); do broker_launch "$node"; done
    for node in $(nodes "$name"); do
      broker_ready "$node" || {
        tail -5 "$OUT/broker-$node.log" >&2
        die "the broker does not start, see $OUT/broker-$node.log"
      }
    done
  fi
  [ "$name" != main ] || BOOTSTRAP=${ADDRESS[main]}
}

# nodes NAME: prints the names of the broker's nodes: NAME, NAME-2, NAME-3 and so on. A suite may
# put a node's own settings into SETTINGS before it calls broker.
nodes() { echo "$1"; seq -f "$1-%g" 2 "$NODES"; }

# cluster_settings NAME: makes the broker's nodes the voters of one cluster. Ids count up from the
# suite's node.id. Each node has the suite's listeners, on its own ports.
cluster_settings() {
  local id=1 listeners=PLAINTEXT://127.0.0.1:${PORT[$1]} voters= node kv own controller
  for kv in ${SETTINGS[$1]}; do
    case $kv in node.id=*) id=${kv#*=};; listeners=*) listeners=${kv#*=};; esac
  done
  for node in $(nodes "$1"); do
    own= controller=127.0.0.1:$(free_port)
    for kv in ${listeners//,/ }; do
      case $node:$kv in
        "$1":*) own+=$kv,;;
        *:"${PORT[$1]}") own+=${kv%:*}:${PORT[$node]},;;
        *) own+=${kv%:*}:$(free_port),;;
      esac
    done
    SETTINGS[$node]+=" node.id=$id listeners=${own}CONTROLLER://$controller"
    voters+=,$((id++))@$controller
    [ "$node" = "$1" ] || [ ! -e "$OUT/$1.properties" ] || cp "$OUT/"{"$1","$node"}.properties
  done
  for node in $(nodes "$1"); do
    SETTINGS[$node]="process.roles=broker,controller controller.listener.names=CONTROLLER
      listener.security.protocol.map=$PROTOCOLS controller.quorum.voters=${voters#,}
      super.users=User:ANONYMOUS min.insync.replicas=$((REPLICAS - 1))
      $(echo {default,offsets.topic,transaction.state.log}.replication.factor=$REPLICAS)
      ${SETTINGS[$node]}"
  done
}
PROTOCOLS=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT

AUTHORIZER=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
OPEN_AUTHORIZER="$AUTHORIZER allow.everyone.if.no.acl.found=true"
MODULES=org.apache.kafka.common.security

# broker_with_sasl [KEY=VALUE]...: starts the main broker with the authorizer and a second listener,
# SASL, for the PLAIN user adminplain with password admin-secret. With an external broker, SASL
# comes from the environment.
broker_with_sasl() {
  [ -n "$GIVEN" ] || SASL=127.0.0.1:$(free_port)
  PORT[main]=$(free_port)
  echo "listener.name.sasl_plaintext.plain.sasl.jaas.config=$MODULES.plain.PlainLoginModule" \
    'required user_adminplain="admin-secret";' >"$OUT/main.properties"
  broker main "listeners=PLAINTEXT://127.0.0.1:${PORT[main]},SASL_PLAINTEXT://${SASL:-}" \
    sasl.enabled.mechanisms=PLAIN $OPEN_AUTHORIZER super.users=User:ANONYMOUS "$@"
}

# broker_up NAME: restarts the node and waits until it is ready.
broker_up() { broker_launch "$1"; broker_ready "$1"; }

broker_launch() {
  local name=$1 log=$OUT/broker-$1.log kv
  local set=(--config /dev/null --set node.id=1) # with a file, all defaults are Kafka's
  [ ! -e "$OUT/$name.properties" ] || set[1]=$OUT/$name.properties
  for kv in ${SETTINGS[$name]}; do set+=(--set "$kv"); done
  touch "$log"; LOGGED[$name]=$(wc -l <"$log")
  # Unset the suite's KAFKA_* variables, which the broker would read as settings.
  setsid env $(printf -- '-u %s ' "${!KAFKA_@}" BROKER_UNSET) "$BROKER" \
    --set "listeners=PLAINTEXT://127.0.0.1:${PORT[$name]}" --set "log.dirs=$OUT/data-$name" \
    --set http.listener= "${set[@]}" >>"$log" 2>&1 </dev/null &
  PID[$name]=$!; echo "${PID[$name]}" >>"$OUT/processes"
}

broker_ready() {
  local i
  for i in $(seq 300); do
    tail -n "+$((LOGGED[$1] + 1))" "$OUT/broker-$1.log" | grep 'msg=ready' >/dev/null && return
    kill -0 "${PID[$1]}" 2>/dev/null || return 1
    sleep 0.1
  done
  return 1
}

# broker_kill NAME: simulates a crash with SIGKILL.
broker_kill() { kill -KILL "${PID[$1]}"; wait "${PID[$1]}" 2>/dev/null; }

# brokers_down stops the suite's brokers. A non-zero exit status or a logged error fails the suite.
brokers_down() {
  local name rc errors
  for name in "${!PID[@]}"; do kill -TERM "${PID[$name]}" 2>/dev/null; done
  for name in "${!PID[@]}"; do
    wait "${PID[$name]}" 2>/dev/null; rc=$?
    errors=$(grep -c 'level=ERROR' "$OUT/broker-$name.log")
    [ "$rc" = 0 ] && [ "$errors" = 0 ] ||
      record FAIL "broker_$name" \
      "ended with status $rc, logged $errors errors, see $OUT/broker-$name.log"
    rm -rf "$OUT/data-$name"
  done
}

# --- Processes.

# spawn LOG COMMAND...: starts COMMAND in a new background process group, and sets SPAWNED to its
# pid. It is killed when the suite ends.
spawn() {
  local log=$1; shift; setsid "$@" >"$log" 2>&1 </dev/null & SPAWNED=$!; disown "$SPAWNED"
  echo "$SPAWNED" >>"$OUT/processes"
}

# reap PID [SIGNAL]: signals a spawned process group and waits for it to exit.
reap() {
  local i
  kill -s "${2:-TERM}" -- "-$1" 2>/dev/null
  for i in $(seq 150); do kill -0 -- "-$1" 2>/dev/null || return 0; sleep 0.1; done
  kill -KILL -- "-$1" 2>/dev/null
}

clean_up() {
  local p
  for p in $(cat "$OUT/processes"); do
    kill -KILL -- "-$p" 2>/dev/null || kill -KILL "$p" 2>/dev/null
  done
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# --- Steps and their outcome.

# record PASS|FAIL|SKIP STEP [REASON]
record() { local line="$1 $2${3:+  # ${3:0:300}}"; echo "$line" >>"$OUT/steps"; echo "$line"; }

# step NAME COMMAND...: runs COMMAND under set -e, logs its output and records the result. Status 77
# means SKIP.
step() {
  local name=$1 rc; shift; wanted "$name" || return 0
  mkdir -p "$(dirname "$OUT/$name")"
  (set -e; "$@") >"$OUT/$name.log" 2>&1 </dev/null; rc=$?
  case $rc in
    0) record PASS "$name";;
    77) record SKIP "$name" "$(tail -1 "$OUT/$name.log")";;
    *) record FAIL "$name"; tail -12 "$OUT/$name.log" | cut -c1-400 | sed 's/^/    | /' >&2;;
  esac
}

# equal GOT WANT: fails, and prints both, if they differ.
equal() { [ "$1" = "$2" ] || { printf 'got:  %s\nwant: %s\n' "$1" "$2" >&2; return 1; }; }

# prints WANT COMMAND...: fails unless COMMAND succeeds with this output.
prints() { local got; got=$("${@:2}") && equal "$got" "$1"; }

# eventually SECONDS COMMAND...: repeats COMMAND until it succeeds. set -e is off inside COMMAND.
eventually() {
  local deadline=$((SECONDS + $1))
  until "${@:2}"; do
    [ $SECONDS -lt $deadline ] || { echo "not within $1 s: ${*:2}" >&2; return 1; }
    sleep 0.5
  done
}

# collect PREFIX LOG: records the 'PASS|FAIL|SKIP step  # reason' lines of standard input, and
# appends the other lines to LOG.
collect() {
  local line rest
  while IFS= read -r line; do
    case $line in
      "PASS "*|"FAIL "*|"SKIP "*)
        rest=${line#* }
        case $rest in
          *"  # "*) record "${line%% *}" "$1${rest%%  # *}" "${rest#*  # }";;
          *) record "${line%% *}" "$1$rest";;
        esac;;
      *) printf '%s\n' "$line" >>"$2";;
    esac
  done
}

# go_results LOG: prints 'STATUS test' for each leaf test in a `go test -v` log. A test that never
# ended, after a panic or timeout, has failed. A parent is listed only if it fails and none of its
# children does.
go_results() {
  awk '
    function family(n, list) { while (sub(/\/[^\/]*$/, "", n)) list[n] = 1 }
    /^ *=== RUN / {
      if (!($3 in state)) { order[++count] = $3; state[$3] = "FAIL" }
      family($3, parent)
    }
    match($0, /--- (PASS|FAIL|SKIP): /) {
      name = substr($0, RSTART + RLENGTH); sub(/ \([0-9.]+s\).*$/, "", name)
      if (name in state) { state[name] = substr($0, RSTART + 4, 4); ended[name] = 1 }
    }
    END {
      for (i = 1; i <= count; i++) if (state[order[i]] == "FAIL") family(order[i], blamed)
      for (i = 1; i <= count; i++) {
        n = order[i]
        if (!(n in parent) || state[n] == "FAIL" && !(n in blamed)) print state[n], n
      }
    }' "$1"
}

# go_outcome LOG TEST [STEP]: records the result of a test that ran in its own process.
go_outcome() {
  local r
  r=$(grep -aoE "^ *--- (PASS|FAIL|SKIP): $2 " "$1" | tail -1 | sed 's/^ *--- //' | cut -c1-4)
  ! grep -aqE '^(FAIL|panic: )' "$1" || r=FAIL
  record "${r:-FAIL}" "${3:-$2}"
}

# expected STEP: prints the step's result on Apache Kafka, or nothing if it is unknown.
expected() {
  awk -v step="$1" '$1 ~ /^(PASS|FAIL|SKIP)$/ && $2 == step { print $1; exit }' "$DIR/expected.txt"
}

# excused STEP: succeeds if the step is a listed exception for the broker under test.
excused() {
  [ -z "$GIVEN" ] &&
    awk -v suite="$SUITE" \
    -v step="$1" '$1 == suite && step ~ "^(" $2 ")$" { found = 1 } END { exit !found }' \
    "$SUITES/exceptions"
}

# tries LOG STEP COMMAND...: runs a test and retries an unexpected failure, because tests with
# deadlines can fail on a busy machine.
tries() {
  local log=$1 step=$2 i; shift 2
  for i in $(seq "${TRIES:-2}"); do
    "$@" >"$log" 2>&1 </dev/null && return 0
    [ "$(expected "$step")" != FAIL ] && ! excused "$step" || return 1
    cp "$log" "$log.try$i"; say "$step failed, try $i of ${TRIES:-2}"
  done
  return 1
}

# --- Java.

# java_classes [MAVEN-PROPERTY]...: fetches the suite's dependencies, compiles FILES (by default all
# sources) and sets CP to the class path.
java_classes() {
  local files=(${FILES[@]+"${FILES[@]}"})
  [ ${#files[@]} -gt 0 ] || files=("$DIR"/*.java)
  java_jars "$@"
  compile "$BUILD" "${files[@]}"
}

# java_jars [MAVEN-PROPERTY]...: fetches the dependencies of the suite's pom.xml into BUILD.
java_jars() {
  need javac mvn
  fetch_jars() {
    cp "$DIR/pom.xml" . && mvn -B -q -Dstyle.color=never dependency:copy-dependencies \
      -DoutputDirectory=. "${@:2}"
  }
  build "$SUITE/jars${1:+-${1//[^a-z0-9.=-]/}}" fetch_jars "$(cksum <"$DIR/pom.xml")" "$@"
}

# java_steps CLASS [ARGUMENT]...: compiles and runs the suite's subclass of java-clients/Suite.java
# against the main broker, and records its steps.
java_steps() {
  local FILES=("$SUITES/java-clients/Suite.java" "$DIR"/*.java)
  java_classes
  java -Xmx384M $JAVA_FLAGS -Djava.io.tmpdir="$OUT" -cp "$CP:$DIR" "$1" "$BOOTSTRAP" "$RUN" \
    "$ONLY" "${@:2}" 2>"$OUT/$1.log" |
    collect "" "$OUT/$1.out" || say "$1 failed, see $OUT/$1.log"
}

# compile JARS FILE...
compile() {
  local jars=$1; shift
  compile_files() { javac -nowarn -proc:none -XDsuppressNotes -d . -cp "$2/*" "${@:3}"; }
  build "$SUITE/classes-$(basename "$jars")" compile_files "$(cat "$@" | cksum)" "$jars" "$@"
  CP=$BUILD:$jars/*
}

# kafka_jars: fetches Apache Kafka and its tools, and sets KAFKA_JARS to their directory.
kafka_jars() {
  need java javac mvn
  fetch_kafka() {
    cp "$SUITES/kafka/pom.xml" . && mvn -B -q -Dstyle.color=never dependency:copy-dependencies \
      -DoutputDirectory=.
  }
  build kafka/jars fetch_kafka "$(cksum <"$SUITES/kafka/pom.xml")"; export KAFKA_JARS=$BUILD
}
LOG4J="-Dlog4j2.configurationFile=$SUITES/kafka/log4j2.properties"

# kafka TOOL ARGUMENT...: runs one of Kafka's tools. Call kafka_jars first.
kafka() { "$SUITES/kafka/tool" "$@"; }

# apache_kafka [LINE]...: starts a single-node Apache Kafka as a peer; ADDRESS[apache] soon accepts
# clients. The lines override its settings.
apache_kafka() {
  local controller=127.0.0.1:$(free_port) file=$OUT/apache.properties
  kafka_jars
  ADDRESS[apache]=127.0.0.1:$(free_port)
  printf '%s\n' process.roles=broker,controller node.id=1 "log.dirs=$OUT/data-apache" \
    "listeners=PLAINTEXT://${ADDRESS[apache]},CONTROLLER://$controller" \
    controller.listener.names=CONTROLLER \
    "controller.quorum.voters=1@$controller" group.initial.rebalance.delay.ms=0 \
    {offsets.topic,transaction.state.log}.{replication.factor,num.partitions}=1 \
    transaction.state.log.min.isr=1 "$@" >"$file"
  kafka kafka.tools.StorageTool format -c "$file" -t c3VpdGVzLWFwYWNoZS0wMQ >"$OUT/apache.log" \
    2>&1 ||
    die "could not format Apache Kafka's directory, see $OUT/apache.log"
  KAFKA_HEAP=-Xmx512M spawn "$OUT/apache.log" "$SUITES/kafka/tool" kafka.Kafka "$file"
}

# --- The verdict.

# finish compares the results with expected.txt and the exceptions. It returns 1 on a regression.
finish() {
  brokers_down
  awk -v suite="$SUITE" -v parts="${PARTS[*]-}" -v only="$ONLY" '
    FILENAME ~ /exceptions$/ {
      if ($1 == suite) {
        why = $0; sub(/^[^#]*# */, "", why); pattern[++rules] = "^(" $2 ")$"; reason[rules] = why
      }
      next
    }
    $1 !~ /^(PASS|FAIL|SKIP)$/ { next }
    FILENAME ~ /expected.txt$/ { kafka[$2] = $1; next }
    { ours[$2] = $1; n[$1]++ }
    function excused(s, i) {
      for (i = 1; i <= rules; i++) if (s ~ pattern[i]) return reason[i]
      return ""
    }
    function asked(s, list, k, i) {
      if (only != "") return 0
      k = split(parts, list, " ")
      for (i = 1; i <= k; i++) if (index(s, list[i] "/") == 1) return 1
      return k == 0
    }
    END {
      for (s in kafka) if (!(s in ours) && kafka[s] == "PASS" && asked(s) && excused(s) == "") {
        print "MISSING " s "  # passes on Apache Kafka"; bad = 1
      }
      for (s in ours) {
        if (ours[s] == "PASS") {
          if (excused(s) != "") print "note: " s " passes and is listed as an exception"
          continue
        }
        if (ours[s] == "SKIP" && kafka[s] != "PASS" || kafka[s] == "FAIL") continue
        if (excused(s) != "") { known++; continue }
        print "REGRESSED " s ": " ours[s] (s in kafka ? ", passes on Apache Kafka" : ", not known")
        bad = 1
      }
      if (!length(ours)) { print "REGRESSED: no step ran"; bad = 1 }
      printf "%s: %d passed, %d failed, %d skipped, %d of these are known exceptions\n",
        suite, n["PASS"], n["FAIL"], n["SKIP"], known
      exit bad
    }' "$SUITES/exceptions" "$DIR/expected.txt" "$OUT/steps"
}
