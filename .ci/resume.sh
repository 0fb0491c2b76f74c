# Lets .ci/long continue an earlier run. The journal keeps a run's results until it is complete.

final=ok # the results after which a step is not repeated

# run_long [--fresh | --once | --list | STEP...]: runs the steps of the array all that remain.
run_long() {
  case $* in
    --list)
      finished >"$results"
      print_table
      echo "remaining:" $(remaining)
      exit 0
      ;;
    --fresh)
      lock
      : >"$journal"
      ;;
    --once)
      lock
      final='ok|FAILED|skipped'
      ;;
    '') lock ;;
    -*) usage ;;
    *)
      lock
      steps "$@" 9>&-
      finish
      ;;
  esac
  finished >"$results" || exit
  [ ! -s "$results" ] || echo "continuing after $(wc -l <"$results") steps"
  steps $(remaining) 9>&-
  # A complete run is put aside, so that the next one starts anew.
  if [[ $final != ok || -z $(with_result FAILED)$(with_result skipped) ]]; then
    cp "$results" "$journal.last" && rm "$journal"
  fi
  finish
}

# lock holds descriptor 9. The steps run without it, since a process that they leave behind would
# keep the lock.
lock() {
  exec 9>"$journal.lock"
  flock -n 9 && return
  [ $? = 1 ] || exit 2 # flock is missing, or has said what is wrong
  echo "another .ci/long is running; wait for it, or set another XDG_CACHE_HOME" >&2
  exit 2
}

# finished prints the last result of each step, if it is final and from an ancestor of HEAD. So a
# later fix does not void a result, but another branch or an uncommitted change does not count.
finished() {
  local name result seconds commit
  last_results | while read -r name result seconds commit; do
    [[ $result =~ ^($final)$ && $commit != *-* ]] || continue
    is_ancestor "$commit" || continue
    echo "$name $result $seconds $commit" || exit
  done
}

remaining() { printf '%s\n' "${all[@]}" | grep -vxFf <(cut -d' ' -f1 "$results"); }
