# Runs steps, goes on after failures, and prints a table of the results. `run` and `quick` source this file.
#
# A step NAME is a function `step_NAME`, with `_` for `-`. It runs with `set -e`.

# The seeds are far from those of the tests, and the same in every run, so that a failure belongs to the change that it
# appears with.
SEED_FIRST=1000000

# A log that is cut to its end should still have the cause of a failure.
FAILURE_LINES=60

# The table warns of a step that takes longer than this, and of a run that takes longer than `total`.
declare -A BUDGET_SECONDS=()

RESULTS="$(mktemp -d)"
trap 'rm -rf "$RESULTS"' EXIT
trap 'stop 130' INT
trap 'stop 143' TERM HUP

# Runs steps one after the other, and shows their output as it comes.
run_steps() {
    local name
    for name in "$@"; do
        echo "== $name"
        # A trap interrupts `wait`, but not a command in the foreground.
        in_background run_step_with_log "$name"
        wait "$!"
    done
}

run_step_with_log() {
    run_step "$1" &> >(tee "$RESULTS/$1.log")
}

# start_lane NICENESS STEP...: runs steps one after the other in the background. Shows the output of each at its end.
start_lane() {
    in_background run_lane "$@"
}

run_lane() {
    local name
    renice -n "$1" -p "$BASHPID" >/dev/null || true
    for name in "${@:2}"; do
        echo "== $name begins in the background"
        echo "== $name" >"$RESULTS/$name.log"
        run_step "$name" &>>"$RESULTS/$name.log"
        cat "$RESULTS/$name.log"
    done
}

# Without job control, a command in the background would ignore SIGINT, and so would the programs that tests interrupt.
in_background() {
    set -m
    {
        set +m
        "$@"
    } &
    set +m
}

# Ends all processes that this script has started, and then the script with the given status.
stop() {
    kill $(descendants $$) 2>/dev/null || true
    exit "$1"
}

descendants() {
    local child
    for child in $(pgrep -P "$1"); do
        echo "$child"
        descendants "$child"
    done
}

# Records the time and the status of a step. It must not be called in a condition, where `set -e` has no effect.
run_step() {
    local name="$1" TIMEFORMAT="%0R %0U %0S" status result=passed
    set +e
    { time call_step "$name" </dev/null 2>&3; } 3>&2 2>"$RESULTS/$name.time"
    status=$?
    set -e
    ((status == 0)) || result="FAILED (exit status $status)"
    local real user system
    read -r real user system < <(tail -n 1 "$RESULTS/$name.time")
    printf '%-16s %7d %7d   %s\n' "$name" "$real" "$((user + system))" "$result$(budget_warning "$name" "$real")" \
        >>"$RESULTS/table"
    echo "== $name: $result after $real s"
}

# budget_warning NAME SECONDS
budget_warning() {
    local budget="${BUDGET_SECONDS[$1]:-$2}"
    (($2 <= budget)) || echo "; WARNING: above its budget of $budget s"
}

call_step() {
    (
        set -e
        "step_${1//-/_}"
    )
}

# Waits for all lanes, and prints the table, after the last lines of each step that has failed. Fails unless each of the
# steps has passed.
finish() {
    local name failed=()
    wait
    for name in "$@"; do
        grep -q "^$name .* passed" "$RESULTS/table" || failed+=("$name")
    done
    for name in "${failed[@]}"; do
        echo "== the end of $name"
        tail -n "$FAILURE_LINES" "$RESULTS/$name.log" || true
    done
    printf '\n%-16s %7s %7s   %s\n' step seconds CPU result
    cat "$RESULTS/table"
    if ((${#failed[@]} > 0)); then
        echo "== FAILED after $SECONDS s: ${failed[*]}"
        return 1
    fi
    echo "== all passed in $SECONDS s$(budget_warning total "$SECONDS")"
}

step_format() {
    cargo fmt --all --check
}

step_clippy() {
    cargo clippy --locked "${CHECKED[@]}" --all-targets -- -D warnings
}

step_build() {
    tests/run --no-run
}
