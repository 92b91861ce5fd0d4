#!/usr/bin/env bash
# Runs the program of this release with a later version, on the data of this release:
#   check.sh CHECKOUT      # a checkout after `npm ci`
# Exit code 0 or 1; the last line has the counts. Works on a copy in a temporary folder, on free ports of 127.0.0.1.
set -uo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
checkout=$(cd "${1:?Usage: check.sh CHECKOUT}" && pwd) || exit 1
work=$(mktemp -d)
. "$here/steps/prepare.sh"
trap 'stop_nodes; rm -rf "$work"' EXIT
trap 'exit 1' INT TERM HUP
mkdir "$work/data" && tar -xJf "$here/data.tar.xz" -C "$work/data" || { echo "FAILED: data.tar.xz does not unpack."; exit 1; }

# The clusters come back an hour after they were stopped, so that their idempotency keys still hold.
shift_ms=$(node -p 'JSON.parse(fs.readFileSync(process.argv[1])).endedAt + 3600000 - Date.now() + ""' "$here/expected.json")
RELEASED_CLOCK_SHIFT_MS=$shift_ms NODE_OPTIONS="${NODE_OPTIONS:-} --import=\"$app/program/clock.mjs\"" XDG_CACHE_HOME=$work/cache \
  timeout --foreground 1200 node "$app/program/main.ts" "$work/data" "$here/expected.json" >"$work/counts" </dev/null
# A program that did not get to its last line has failed.
[[ $(tail -n 1 "$work/counts") =~ ^([0-9]+)\ ([0-9]+)$ ]] && counts=("${BASH_REMATCH[@]:1}") || counts=(1 1)
checks=$((counts[0] + 1)) problems=${counts[1]}

# The faster compiler, if the checkout has it.
compiler=$checkout/node_modules/typescript-7/bin/tsc
[ -f "$compiler" ] || compiler=$checkout/node_modules/typescript/bin/tsc
# Only the program counts. The sources of a checkout need declarations that only its own settings bring.
(cd "$app/program" && node "$compiler" -p . --pretty false --listFiles) >"$work/types" 2>&1
if ! grep -q '/main\.ts$' "$work/types" || grep -E '^([a-z.-]+\([0-9,]+\): )?error' "$work/types" >&2; then
  echo "  PROBLEM the program does not fit the types" >&2
  problems=$((problems + 1))
fi

summary="$checks checks, $problems failed"
[ "$problems" = 0 ] && { echo "ok: $summary"; exit 0; }
echo "FAILED: $summary"
exit 1
