# Runs the steps that .ci/steps.sh defines, and ends with a table of their results and times.
set -uo pipefail
unset CDPATH # with it, cd prints the directory
script=$(realpath "$0")
cd "$(dirname "$script")/.." || exit
work=$(mktemp -d) || exit
state=${XDG_CACHE_HOME:-$HOME/.cache}/oncelog/ci # what outlasts a run
results=$work/results                            # lines of STEP RESULT SECONDS COMMIT
journal=$state/$(basename "$script")             # the same, also of earlier runs
skipped=
command_pid=
background_pid=
: >"$results"
mkdir -p "$state"

# Only the script that background starts reports to a file, not the scripts that its steps start.
report_to=${REPORT_TO:-}
unset REPORT_TO

# These are the flags of the release. With the same flags, the tests, the linters and the builds of
# this and earlier releases share their compiled packages, also between clones.
export CGO_ENABLED=0
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS

export ONCELOG_PROFILE_DIR=$work/profiles # the user's profiles must not redirect a command
unset ONCELOG_PROFILE ONCELOG_BOOTSTRAP_SERVER

clean_up() {
  local pid
  for pid in $command_pid $background_pid; do
    kill "$pid" 2>/dev/null && wait "$pid"
  done
  rm -rf "$work"
}

usage() {
  sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$script" >&2
  exit 2
}

is_clean() { [ -z "$(git status --porcelain)" ]; }

describe_tree() {
  local commit
  commit=$(git rev-parse --short=12 HEAD 2>/dev/null) || commit=unknown
  is_clean 2>/dev/null || commit+=-dirty
  echo "$commit"
}

# is_ancestor COMMIT [OF]: also fails if this clone lacks the commit.
is_ancestor() { git merge-base --is-ancestor "$1" "${2:-HEAD}" 2>/dev/null; }

# function_of STEP: step NAME:PART is the function step_NAME with the argument PART.
function_of() {
  local name=${1%%:*}
  echo "step_${name//-/_}"
}

# steps STEP...: runs the steps in order, also after a failure.
steps() {
  local name
  for name; do
    declare -F "$(function_of "$name")" >/dev/null && continue
    echo "no step $name; there are:" $(compgen -A function step_ | cut -c6- | tr _ -) >&2
    exit 2
  done
  for name; do
    run_step "$name"
  done
}

run_step() {
  local began=$SECONDS part=() result=ok commit
  local -x PATH=$PATH # a step may change it
  commit=$(describe_tree)
  [[ $1 != *:* ]] || part=("${1#*:}")
  skipped=
  echo "== $1"
  "$(function_of "$1")" ${part[@]+"${part[@]}"} || result=FAILED
  [ -z "$skipped" ] || result=skipped
  [ "$(describe_tree)" = "$commit" ] || commit+=-changed
  echo "-- $1: $result${skipped:+ ($skipped)}, $((SECONDS - began)) s"
  record <<<"$1 $result $((SECONDS - began)) $commit" || exit
}

# record appends its input to the results and the journal. A lost failure would look like a pass,
# so a caller must end the script if this fails.
record() {
  tee -a "$journal" >>"$results" && return
  echo "cannot write the result to $results and $journal" >&2
  return 1
}

# last_results prints the last line of each step in the journal.
last_results() {
  [ -e "$journal" ] || return 0
  awk 'NF == 4 { if (!($1 in last)) order[n++] = $1; last[$1] = $0 }
    END { for (i = 0; i < n; i++) print last[order[i]] }' "$journal"
}

# with_result RESULT: prints the steps that have it.
with_result() { awk -v result="$1" '$2 == result { print $1 }' "$results" | xargs; }

# background STEP...: starts the steps at a low priority. They must not install Debian packages.
background() {
  REPORT_TO=$work/background.results nice "$script" "$@" >"$work/background.log" 2>&1 &
  background_pid=$!
}

# await_background waits for those steps and prints their output.
await_background() {
  local began=$SECONDS finished=1
  wait "$background_pid" || finished=
  background_pid=
  echo "== in the background, $((SECONDS - began)) s longer than the steps above"
  cat "$work/background.log"
  if [ -n "$finished" ]; then
    record <"$work/background.results" || exit
  else
    record <<<"background FAILED 0 unknown" || exit
  fi
}

# noting_failures COMMAND...: runs Go tests. finish repeats their failures, which a long log hides.
noting_failures() { "$@" > >(tee -a "$work/tests.log") 2>&1; }

print_table() {
  awk 'BEGIN { format = "%-44s %-8s %7s  %s\n"; printf format, "step", "result", "seconds", "commit" }
    { printf format, $1, $2, $3, $4 }' "$results"
}

# finish [LINE...]: prints the results and the lines, and exits.
finish() {
  local failed left others
  if [ -n "$report_to" ]; then
    cp "$results" "$report_to"
    exit
  fi
  failed=$(with_result FAILED)
  if [ -n "$failed" ]; then
    grep -saE -A4 '^(--- FAIL|FAIL.oncelog|panic:|WARNING: DATA RACE)' "$work/tests.log" |
      grep -avE '^(ok|\?) ' | cut -c1-300 | head -40
  fi
  echo "== $((SECONDS / 60)) min $((SECONDS % 60)) s"
  print_table
  [ $# = 0 ] || printf '%s\n' "$@"
  if [ -n "$failed" ]; then
    echo "FAILED: $failed"
    exit 1
  fi
  left=$(with_result skipped)
  others=$(awk -v tree="$(describe_tree)" '$4 != tree { n++ } END { print n }' "$results")
  [ -z "$left" ] || echo "no failure, but skipped: $left"
  [ -z "$others" ] || echo "no failure, but $others of the steps ran on other code than this"
  [ -n "$left$others" ] || echo "all ok"
  exit 0
}

# limit TIME COMMAND...: ends the command and its children after TIME, or when the script ends.
limit() {
  if command -v timeout >/dev/null; then
    timeout --kill-after=20 "$@" &
  else
    "${@:2}" & # macOS has no timeout
  fi
  command_pid=$!
  wait "$command_pid"
  local rc=$?
  command_pid=
  [ $rc != 124 ] || echo "ended after $1: ${*:2}"
  return $rc
}

# skip REASON marks the step as skipped, and fails so that the step ends.
skip() {
  skipped=$1
  return 1
}

present() { [ -d "$1" ] || skip "there is no $1"; }
as_root() { [ "$(id -u)" = 0 ] || skip "it needs root"; }

# install COMMAND PACKAGE...: installs the Debian packages unless COMMAND exists.
install() { command -v "$1" >/dev/null || apt_install "${@:2}"; }

apt_install() {
  [ "$(id -u)" = 0 ] || skip "it needs root to install $*" || return
  apt-get install -y -qq "$@" >"$work/apt.log" 2>&1 && return
  { apt-get update -qq && apt-get install -y -qq "$@"; } >"$work/apt.log" 2>&1 && return
  tail -5 "$work/apt.log"
  return 1
}

# conda COMMAND PACKAGE...: gives this step the packages from conda-forge, unless COMMAND exists.
conda() {
  PATH=$PATH:$work/conda-$1/bin
  command -v "$1" >/dev/null || conda_install "$@"
}

# at_least COMMAND VERSION PACKAGE: gives this step the package from conda-forge, unless COMMAND has
# that version. Debian's is too old for some steps.
at_least() {
  local found
  found=$("$1" --version 2>/dev/null | grep -oE '[0-9]+([.][0-9]+)*' | head -1)
  printf '%s\n' "$2" "${found:-0}" | sort -CV && return
  PATH=$work/conda-$1/bin:$PATH
  [ -d "$work/conda-$1" ] || conda_install "$1" "$3"
}

conda_install() { # NAME PACKAGE...
  micromamba create -qy -p "$work/conda-$1" --override-channels -c conda-forge "${@:2}" >/dev/null
}
