#!/usr/bin/env bash
# Makes the stored files of a release. Run it in a clean checkout of that release, after `npm ci`:
#   make.sh NAME data     # writes data.tar.xz and expected.json into the folder NAME beside this script
#   make.sh NAME names    # writes surface.txt there
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
name=${1:?Usage: make.sh NAME data|names}
checkout=$(pwd -P)
work=$(mktemp -d)
data=$work/data
export PATH="$checkout/node_modules/.bin:$PATH" XDG_CACHE_HOME=$work/cache
unset CIPHERLOG_DIR CIPHERLOG_PASSPHRASE CIPHERLOG_SECRET CIPHERLOG_SECRET_FILE
cleanup() {
  for folder in "$data"/*/; do
    if compgen -G "$folder/nodes/*/node.pid" >/dev/null; then cipherlog --dir "$folder" down >&2; fi
  done
  rm -rf "$work"
}
trap cleanup EXIT

# In this copy, the programs import the packages of the release's checkout.
app=$work/app
mkdir -p "$app/node_modules" "$data"
ln -s "$checkout/node_modules" "$work/node_modules"
ln -s "$checkout" "$app/node_modules/cipherlog"
cp -R "$here/harness" "$here/names" "$here/$name" "$app/"
echo '{ "type": "module" }' >"$app/package.json"

if [ "${2:?Usage: make.sh NAME data|names}" = names ]; then
  rm -f "$app/$name/surface.txt"
  node "$app/names/surface.ts" "$checkout" "$app/$name" >"$work/surface.txt" </dev/null
  cp "$work/surface.txt" "$here/$name/"
  exit
fi

node "$app/$name/steps/make.ts" "$data" "$work/expected.json" </dev/null
# Logs, process ids and what LevelDB says of itself are no data, and could name this machine.
find "$data" \( -name 'node.log*' -o -name node.pid -o -name LOG -o -name LOG.old -o -name '*.lock' -o -name '*.sock' \) -delete
if grep -rlF -e "$work" -e "$checkout" "$data" >&2; then echo "These files name a folder of this machine." >&2; exit 1; fi
# The log is preallocated, and filled with zeros: they become holes, which tar leaves out.
find "$data" -type f -size +64k -exec fallocate --dig-holes {} \;
tar -C "$data" --sparse --sort=name --owner=0 --group=0 --numeric-owner -cf - . | xz -T1 --lzma2=preset=6,dict=64MiB >"$here/$name/data.tar.xz"
cp "$work/expected.json" "$here/$name/"
