# Lets .ci/long continue an earlier run. The journal keeps a run's results until it is complete.

journal=$state/long

# run_long [--fresh | --list | STEP...]: runs the steps of the array all that have not passed.
run_long() {
  case ${1:-} in
    --list)
      passed >"$results"
      print_table
      echo "remaining:" $(remaining)
      exit 0
      ;;
    --fresh)
      lock
      : >"$journal"
      shift
      ;;
    -*) usage ;;
    *) lock ;;
  esac
  if [ $# -gt 0 ]; then
    keep_passed "$@"
    steps "$@"
    tail -n $# "$journal" >"$work/results"
    results=$work/results
    finish
  fi
  keep_passed
  [ ! -s "$journal" ] || echo "continuing after $(wc -l <"$journal") steps that have passed"
  steps $(remaining)
  if [ -z "$(with_result FAILED)" ]; then # the run is complete, and the next one starts anew
    results=$journal.last
    mv "$journal" "$results"
  fi
  finish
}

lock() {
  local fd
  mkdir -p "$state"
  exec {fd}>"$journal.lock"
  flock -n "$fd" && return
  echo "another .ci/long is running; wait for it, or set another XDG_CACHE_HOME" >&2
  exit 2
}

# passed [EXCEPT...]: prints the results of the steps that have passed at an ancestor of HEAD. So a
# later fix does not void them, but they do not count for another branch.
passed() {
  local name result seconds commit
  [ -e "$journal" ] || return 0
  while read -r name result seconds commit; do
    [[ $result = ok && " $* " != *" $name "* ]] || continue
    is_ancestor "${commit%-dirty}" || continue
    echo "$name $result $seconds $commit"
  done <"$journal"
}

# keep_passed [EXCEPT...]: removes all other results from the journal, and lets new ones go there.
keep_passed() {
  passed "$@" >"$journal.new"
  mv "$journal.new" "$journal"
  results=$journal
}

remaining() { printf '%s\n' "${all[@]}" | grep -vxFf <(cut -d' ' -f1 "$results"); }
