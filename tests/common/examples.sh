# Runs the examples of the workspace in the working folder. Scripts source this file.

# These need arguments, or do not end by themselves.
EXAMPLES_NOT_RUN=(check_history cluster console leader shop)
EXAMPLE_SECONDS_MAX=300

# run_examples FOLDER: runs each example once, from the folder of their programs. Shows the output of one that fails.
run_examples() {
    local example examples output
    examples="$(sed -n '/^\[\[example\]\]/,$s/^name = "\(.*\)"/\1/p' examples/Cargo.toml)"
    for example in ${examples:?none were found}; do
        [[ " ${EXAMPLES_NOT_RUN[*]} " != *" $example "* ]] || continue
        echo "== example $example"
        if ! output="$(timeout --kill-after=10 "$EXAMPLE_SECONDS_MAX" "$1/$example" 2>&1)"; then
            tail -n 40 <<<"$output" >&2
            return 1
        fi
    done
}
