# Runs the steps that .ci/steps.sh defines. Prints the time of each, and the failed ones at the end.
set -uo pipefail
script=$(realpath "$0")
cd "$(dirname "$script")/.." || exit
work=$(mktemp -d)
export ONCELOG_PROFILE_DIR=$work/profiles # the user's profiles must not redirect a command
unset ONCELOG_PROFILE ONCELOG_BOOTSTRAP_SERVER
failed=() skipped= command_pid= background_pid=

clean_up() {
  local pid
  for pid in $command_pid $background_pid; do kill "$pid" 2>/dev/null && wait "$pid"; done
  rm -rf "$work"
}

# steps NAME...: runs the steps in order, also after a failure.
steps() {
  local name began rc
  for name; do
    declare -F "step_${name//-/_}" >/dev/null && continue
    echo "no step $name; there are:" $(compgen -A function step_ | cut -c6- | tr _ -) >&2
    exit 2
  done
  for name; do
    echo "== $name"
    began=$SECONDS skipped=
    "step_${name//-/_}"
    rc=$?
    if [ -n "$skipped" ]; then
      echo "SKIP $name: $skipped"
    elif [ $rc = 0 ]; then
      echo "-- $name: ok, $((SECONDS - began)) s"
    else
      echo "-- $name: FAILED ($rc), $((SECONDS - began)) s"
      failed+=("$name")
    fi
  done
}

# background NAME...: starts the steps at a low priority. They must not install packages.
background() {
  nice "$script" "$@" >"$work/background.log" 2>&1 &
  background_pid=$!
}

# await_background waits for those steps and prints their output.
await_background() {
  local began=$SECONDS names
  if ! wait "$background_pid"; then
    names=$(sed -n '$s/^FAILED: //p' "$work/background.log")
    failed+=("${names:-background}")
  fi
  background_pid=
  echo "== in the background, $((SECONDS - began)) s longer than the steps above"
  grep -av '^all ok$' "$work/background.log"
}

# noting_failures COMMAND...: runs Go tests. finish repeats their failures, which a long log hides.
noting_failures() { "$@" > >(tee -a "$work/tests.log") 2>&1; }

finish() {
  [ ${#failed[@]} -eq 0 ] ||
    grep -saE -A4 '^(--- FAIL|FAIL.oncelog|panic:|WARNING: DATA RACE)' "$work/tests.log" |
    grep -avE '^(ok|\?) ' | cut -c1-300 | head -40
  echo "== $((SECONDS / 60)) min $((SECONDS % 60)) s"
  [ ${#failed[@]} -eq 0 ] || { echo "FAILED: ${failed[*]}"; exit 1; }
  echo "all ok"
  exit 0
}

# limit TIME COMMAND...: ends the command and its children after TIME, or when the script ends.
limit() {
  timeout --kill-after=20 "$@" &
  command_pid=$!
  wait "$command_pid"
  local rc=$?
  command_pid=
  return $rc
}

# present DIRECTORY and as_root mark the step as skipped if they fail.
present() { [ -d "$1" ] || { skipped="there is no $1"; return 1; }; }
as_root() { [ "$(id -u)" = 0 ] || { skipped="it needs root"; return 1; }; }

# install COMMAND PACKAGE...: installs the packages unless COMMAND exists.
install() {
  command -v "$1" >/dev/null && return
  shift
  { apt-get install -y -qq "$@" || { apt-get update -qq && apt-get install -y -qq "$@"; }; } \
    >"$work/apt.log" 2>&1 || { tail -5 "$work/apt.log"; return 1; }
}
