# Folders with the sources of this version and of earlier ones. Scripts source this file after `build.sh`.

# The commits of the releases. Add a line with every release.
declare -A RELEASES=([0.1.0]=df56fd6 [0.1.1]=844b4851 [0.1.2]=03f809bb [0.1.3]=24ffcada [0.1.4]=3376a319)
VERSION="$(sed -n 's/^version = "\(.*\)"/\1/p' "$ROOT/Cargo.toml")"

# The checkout may belong to another user.
in_repository() {
    git -C "$ROOT" -c safe.directory='*' "$@"
}

# Sets `work` to an empty folder for copies of the sources. It is always the same for a name, so that cargo reuses what
# it has compiled there. Cargo then shares the compiled crates with the tests, but puts its results into that folder.
begin_work() {
    work="$CARGO_TARGET_DIR/$1"
    rm -rf "$work"
    export CARGO_BUILD_BUILD_DIR="$CARGO_TARGET_DIR" CARGO_TARGET_DIR="$work/target"
}

# copy_present FOLDER: copies the workspace. The files keep their times, so cargo does not compile them again.
copy_present() {
    mkdir -p "$1"
    in_repository ls-files -z --cached --others --exclude-standard |
        tar -C "$ROOT" --null --files-from - --ignore-failed-read --format=posix -c | tar -x -C "$1"
}

# copy_commit COMMIT VERSION FOLDER: extracts a commit. Its crates get a version that no other copy has, and the
# present profiles, with which the dependencies are compiled already.
copy_commit() {
    if ! in_repository cat-file -e "$1" 2>/dev/null; then
        echo "the commit $1 is missing; fetching the history" >&2
        in_repository fetch --quiet --unshallow
    fi
    mkdir -p "$3"
    in_repository archive "$1" | tar -x -C "$3"
    sed -i -E "/^(version|quorate)/s/version = \"[0-9.]+\"/version = \"$2\"/" "$3/Cargo.toml"
    sed -i '/^\[profile/,$d' "$3/Cargo.toml"
    sed -n '/^\[profile/,$p' "$ROOT/Cargo.toml" >>"$3/Cargo.toml"
}
