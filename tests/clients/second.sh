#!/usr/bin/env bash
# Runs the own tests of two clients of etcd's v2 API, which need a server at port 4001: those of
# python-etcd start and kill it themselves; for those of libkv it is started here.
#
# Usage: second.sh PROGRAM PYTHON FOLDER
#
# PROGRAM is `member` or `etcd`, PYTHON has python-etcd, and FOLDER its sources.
set -euo pipefail
program="$(realpath "$1")" python="$2" sources="$3"

folder="$(mktemp -d)"
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$folder"' EXIT
printf '#!/bin/sh\nexec "%s" --enable-v2 "$@"\n' "$program" >"$folder/etcd"
chmod +x "$folder/etcd"

# python-etcd's tests of users are left out. They expect names where etcd 3.4 returns objects, and fail there too.
(cd "$sources" && PATH="$folder:$PATH" PYTHONPATH=src \
    "$python" -W ignore -m unittest src.etcd.tests.integration.test_simple)

client=http://127.0.0.1:4001 peer=http://127.0.0.1:7001
"$folder/etcd" --data-dir "$folder/data" --listen-client-urls "$client" \
    --advertise-client-urls "$client" --listen-peer-urls "$peer" \
    --initial-advertise-peer-urls "$peer" --initial-cluster "default=$peer" &
curl --silent --retry 20 --retry-connrefused --retry-delay 1 "$client/health"
go test -v github.com/docker/libkv/store/etcd
