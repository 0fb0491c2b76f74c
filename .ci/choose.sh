# Chooses the steps of .ci/optional that .ci/run adds to those that always run.

turns=4

# Every step that has a turn depends on these paths.
shared_paths=(.ci ':!.ci/baseline' go.mod go.sum)

# Every step with Go tests in the directory tests depends on these paths.
test_helpers=(tests/brokertest tests/workload internal/testenv testbroker)

# optional_steps prints the rows of .ci/optional, each on one line, and a row for each package that
# has fuzz targets.
optional_steps() {
  awk '/^[^# ]/ && rows++ { print "" } /^[^#]/ { printf "%s", $0 } END { print "" }' .ci/optional &&
    .ci/fuzz --list | awk -v turns=$turns '{
      print "fuzz:" $1, NR % turns + 1, ":(glob)" $1 "/*", $1 "/testdata/fuzz"
    }'
}

# find_base prints the commit with which the tree is compared, or nothing if no such commit is
# known. It is BASE if that is set. Otherwise it is the newest ancestor at which .ci/run is known
# to have passed: the one in .ci/baseline, or that of the last run on this machine.
find_base() {
  local base= commit
  if [ -n "${BASE:-}" ]; then
    git merge-base "$BASE" HEAD 2>/dev/null
    return
  fi
  for commit in $(grep -shv '^#' .ci/baseline "$state/passed"); do
    is_ancestor "$commit" || continue
    [ -z "$base" ] || is_ancestor "$base" "$commit" || continue
    base=$commit
  done
  echo "$base"
}

# has_changed PATH...: reports whether a file differs from $base, also if it is not committed. If
# git cannot tell, the answer is yes.
has_changed() {
  [ -n "$base" ] || return 0
  git diff --quiet "$base" -- "$@" || return 0
  [ -n "$(git ls-files --others --exclude-standard -- "$@")" ]
}

# choose COMMIT: sets base, turn, and the arrays changed, in_turn and left_out. If COMMIT is empty,
# all steps count as changed. A step that has failed or was skipped stays in turn until it passes,
# whatever is committed meanwhile.
choose() {
  local name its_turn paths owed rows
  base=$1
  turn=${TURN:-$(($(git rev-list --count HEAD 2>/dev/null || echo 0) % turns + 1))}
  if [[ $turn != [1-$turns] ]]; then
    echo "TURN must be a number from 1 to $turns" >&2
    exit 2
  fi
  owed=$(not_passed | cut -d' ' -f1)
  rows=$(optional_steps) || exit
  changed=()
  in_turn=()
  left_out=()
  while read -r name its_turn paths; do
    read -ra paths <<<"$paths"
    if [[ ${paths[0]} = tests/* ]] && compgen -G "${paths[0]}/*_test.go" >/dev/null; then
      paths+=("${test_helpers[@]}")
    fi
    [ "$its_turn" = - ] || paths+=("${shared_paths[@]}")
    if has_changed "${paths[@]}"; then
      changed+=("$name")
    elif [ "$its_turn" = "$turn" ] || grep -qxF "$name" <<<"$owed"; then
      in_turn+=("$name")
    else
      left_out+=("$name")
    fi
  done <<<"$rows"
}

describe_choice() {
  if [ -z "$base" ]; then
    echo "compared with no commit, so all steps run: ${changed[*]}"
    return
  fi
  echo "changed since ${base:0:12}: ${changed[*]:-nothing}"
  echo "in turn $turn of $turns: ${in_turn[*]:-nothing}"
  echo "left out: ${left_out[*]:-nothing}"
  local names
  names=$(changed_long_steps | xargs)
  [ -z "$names" ] || echo "changed, and only in .ci/long: $names"
}

# changed_long_steps prints the steps that take too long for .ci/run, and whose code has changed.
changed_long_steps() {
  { git diff --name-only --no-renames --diff-filter=d "$base" &&
    git ls-files --others --exclude-standard; } |
    sed -nE 's#^tests/suites/([^/]+)/.*#suite:\1#p; s#^tests/docker/.*#docker#p
      s#^tests/sim/mutants/(.*)[.]patch$#mutant:\1#p' |
    grep -vxE 'suite:(kafka|matrix|kfake|everyday)' | sort -u
}

not_passed() { last_results | awk '$2 != "ok"'; }

# note_pass COMMIT: lets later runs on this machine compare with COMMIT. That needs proof that no
# changed step has failed on exactly that commit, and BASE is only somebody's word.
note_pass() {
  [ -n "$1" ] && [ -z "${BASE:-}" ] || return 0
  [ -z "$(with_result FAILED)" ] || return 0
  [ "$(git rev-parse HEAD)" = "$1" ] && is_clean || return 0
  not_passed >"$journal.new" && mv "$journal.new" "$journal" && echo "$1" >"$state/passed"
}
