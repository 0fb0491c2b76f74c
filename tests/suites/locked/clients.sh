# Takes each client library through the same logins. A library's program has the arguments
#   ADDRESS MECHANISM USER SECRET TOPIC ID SECONDS
# and finds certificates in its working directory. It writes the numbers from 0 in a transaction
# each and aborts the even ones, until the time is over and it has committed one. Then it reads the
# committed numbers in a group. ID names the producer and the group. Any error ends it.
prepare go build -C "$DIR" -tags interop -o "$OUT/client" .
export PYTHONDONTWRITEBYTECODE=1

# library NAME: builds the library's program, and sets program to its command and user to its user.
library() {
  # This client sends the brokers' version of AddPartitionsToTxn, which needs CLUSTER_ACTION.
  if [ "$1" = node-platformatic ]; then user=admin; else user=alice; fi
  case $1 in
    kgo|sarama) program=("$OUT/client" "$1");;
    java-*)
      SUITE=java-clients DIR=$SUITES/java-clients java_jars "-Dkafka.version=${1#java-}"
      compile "$BUILD" "$SUITES"/java-clients/{Suite,Administration}.java "$DIR/Client.java"
      program=(java -Xmx128M $JAVA_FLAGS -cp "$CP" Client);;
    python-*)
      DIR=$SUITES/python . "$SUITES/python/build.sh"
      program=("$BUILD/bin/python" "$DIR/client.py" "${1#python-}");;
    node-*)
      DIR=$SUITES/node . "$SUITES/node/build.sh" "${1#node-}"
      program=(env "SUITE_MODULES=$BUILD" node "$DIR/client.mjs" "${1#node-}");;
  esac
}

transact() { # ADDRESS MECHANISM USER SECRET [SECONDS [TOPIC]]
  local id=app-$BASHPID
  "$OUT/client" create "$MTLS" SSL admin "" "${6:-$id}" "" 0 &&
    java_config "${@:2:3}" >"$id.properties" &&
    timeout -v 150 "${program[@]}" "${@:1:4}" "${6:-$id}" "$id" "${5:-0}"
}
refused() { # REGEX ARGUMENT...
  rc=0; out=$(transact "${@:2}" 2>&1) || rc=$?
  echo "$out"; out=${out,,}; fails; has "$1"
}
with_token() { new_token; transact "$SASL" TOKEN "$id" "$hmac"; }

libraries=()
for l in kgo sarama java-{4.4.0,3.9.1,2.8.2} python-{kafka,aio,confluent} \
  node-{kafkajs,platformatic,confluent}; do
  part "$l" || continue
  libraries+=("$l"); library "$l"
  for m in PLAIN SCRAM-SHA-{256,512}; do
    step "$l/${m,,}" transact "$SASL" $m $user $user-secret
  done
  step "$l/oauthbearer" transact "$SASL" OAUTHBEARER $user "$(<$user.jwt)"
  step "$l/certificate" transact "$MTLS" SSL $user ""
  refusal='invalid credentials'
  [ "$l" != python-kafka ] || refusal='unable to bootstrap' # it retries and hides the reason
  step "$l/wrong_password" refused "$refusal" "$SASL" SCRAM-SHA-512 alice wrong
  step "$l/forbidden_topic" refused 'topic.?authorization|not authorized to access.* topic' \
    "$SASL" PLAIN alice alice-secret 0 "other-$l"
  case $l in
    kgo|java-*) step "$l/delegation_token" with_token;;
    node-platformatic) step "$l/needs_cluster_action" refused cluster_auth "$MTLS" SSL alice "";;
  esac
  if [[ $l = java-* ]] && wanted "$l/admin_acls"; then
    "${program[@]}" "$SASL" "$l" '^admin_(acls|scram)$' 2>&1 | collect "$l/" "$l.log"
  fi
done

running=()
for l in "${libraries[@]}"; do
  library "$l"
  step "$l/reauthentication" transact "$BRIEF" SCRAM-SHA-256 $user $user-secret 30 &
  running+=($!)
  [ ${#running[@]} -lt 4 ] || { wait "${running[@]}"; running=(); }
done
for p in "${running[@]}"; do wait "$p"; done
