# Source this before cargo to link conda-forge's RocksDB instead of compiling the sources that `librocksdb-sys` bundles:
#
#     . tests/prebuilt-rocksdb.sh && cargo build --release --workspace
#
# Both are version 11.8.1. This saves 15 minutes on two cores, and needs neither a C++ compiler nor libclang.
# Needs micromamba or conda; without them, or without the packages, it returns 1 and changes nothing. Programs built this
# way find the library by its full path, so they only run on this machine.

_quorate_cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorate
_quorate_rocksdb=$_quorate_cache/rocksdb-11.8.1
_quorate_libclang=$_quorate_cache/libclang-18

# Installs the package $2 into the folder $1, unless that has the library $3.
_quorate_install() {
    [ -e "$1/lib/$3" ] && return 0
    _quorate_conda=$(command -v micromamba || command -v mamba || command -v conda) &&
        "$_quorate_conda" create -y -q -p "$1" -c conda-forge "$2" >/dev/null
}

_quorate_forget() {
    unset _quorate_cache _quorate_rocksdb _quorate_libclang _quorate_conda _quorate_link
    unset -f _quorate_install _quorate_forget
}

if ! _quorate_install "$_quorate_rocksdb" rocksdb=11.8.1 librocksdb.so ||
    ! _quorate_install "$_quorate_libclang" libclang=18 libclang.so; then
    echo "there is no prebuilt RocksDB: that needs micromamba or conda, and conda-forge" >&2
    _quorate_forget
    return 1
fi
export ROCKSDB_LIB_DIR="$_quorate_rocksdb/lib" ROCKSDB_INCLUDE_DIR="$_quorate_rocksdb/include"
# bindgen reads RocksDB's header with libclang, whose package lacks `stdarg.h` and the like.
export LIBCLANG_PATH="$_quorate_libclang/lib"
BINDGEN_EXTRA_CLANG_ARGS="-idirafter $("${CC:-cc}" -print-file-name=include)"
export BINDGEN_EXTRA_CLANG_ARGS
# Cargo compiles everything again when the flags change. So they are added only once, and have a folder of their own.
_quorate_link="-C link-arg=-Wl,-rpath,$_quorate_rocksdb/lib"
case "${RUSTFLAGS:-}" in
*"$_quorate_link"*) ;;
*) export RUSTFLAGS="${RUSTFLAGS:+$RUSTFLAGS }$_quorate_link" RUSTDOCFLAGS="${RUSTDOCFLAGS:+$RUSTDOCFLAGS }$_quorate_link" ;;
esac
# The variable replaces the flags of `.cargo/config.toml`.
case "$RUSTFLAGS" in *tokio_unstable*) ;; *) export RUSTFLAGS="$RUSTFLAGS --cfg tokio_unstable" ;; esac
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$_quorate_cache/target-prebuilt}"
_quorate_forget
