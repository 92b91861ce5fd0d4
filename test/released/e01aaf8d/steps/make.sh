#!/usr/bin/env bash
# Makes the data of this release. In a checkout of that version, after `npm ci`:
#   make.sh [FOLDER]      # default: the folder of this script
# writes data.tar.xz and expected.json there. The cluster is made in a temporary folder, on free ports of 127.0.0.1.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
checkout=$PWD
out=$(cd "${1:-$here}" && pwd)
work=$(mktemp -d)
data=$work/data
. "$here/steps/prepare.sh"
trap 'stop_nodes; rm -rf "$work"' EXIT

XDG_CACHE_HOME=$work/cache node "$app/steps/make.ts" "$data" "$out/expected.json" </dev/null

# Logs, process ids and what LevelDB says of itself are no data, and could name this machine.
find "$data" \( -name node.log -o -name node.pid -o -name LOG -o -name LOG.old -o -name '*.lock' -o -name '*.sock' \) -delete
if grep -rlF -e "$work" -e "$checkout" "$data" >&2; then echo "These files name a folder of this machine." >&2; exit 1; fi
# The log is preallocated, and filled with zeros: they become holes, which tar leaves out.
find "$data" -type f -size +64k -exec fallocate --dig-holes {} \;
tar -C "$data" --sparse --sort=name --owner=0 --group=0 --numeric-owner -cf "$work/data.tar" cluster clients files
xz -T1 --lzma2=preset=6,dict=64MiB -c "$work/data.tar" >"$out/data.tar.xz"
ls -l "$out/data.tar.xz" "$out/expected.json" >&2
