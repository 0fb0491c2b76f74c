# Functions that run Kafka's tools and check their output.

# kt TOOL ARGUMENT...: runs a tool, and sets out to its output and rc to its exit status. IN names
# its input file, LIMIT is its timeout in seconds, and SHOW is the number of lines to log.
kt() {
  rc=0; out=$(timeout "${LIMIT:-180}" "$SUITES/kafka/tool" "$@" 2>&1 <"${IN:-/dev/null}") || rc=$?
  echo "\$ $* -> $rc"; sed -n "1,${SHOW:-60}p" <<<"$out"
}
k() { local tool=$1; shift; kt "$tool" --bootstrap-server "$BOOTSTRAP" "$@"; } # kt with the address

ok() { [ "$rc" = 0 ] || { echo "want status 0, got $rc"; return 1; }; }
fails() { [ "$rc" != 0 ] || { echo "want a failure"; return 1; }; }
has() { grep -qE -- "$1" <<<"$out" || { echo "want /$1/"; return 1; }; }
hasnt() { ! grep -qE -- "$1" <<<"$out" || { echo "don't want /$1/"; return 1; }; }
lines() {
  local n; n=$(grep -cE -- "$1" <<<"$out"); [ "$n" = "$2" ] || {
    echo "want $2 lines of /$1/, got $n"; return 1
  }
}

# until_has SECONDS REGEX TOOL ARGUMENT...: repeats the tool until its output matches.
until_has() {
  local end=$((SECONDS + $1)) want=$2; shift 2
  while k "$@"; ! grep -qE -- "$want" <<<"$out"; do
    [ $SECONDS -lt $end ] || { echo "never /$want/"; return 1; }; sleep 0.3
  done
}
