# What .ci/run and .ci/nightly share. They read it from the repository's root.
# shellcheck shell=bash

# The checks of releases leave out what needs a missing program, unless this is set.
export CI=true
PATH=$PATH:/usr/sbin
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
status=0
reports=()

# debian PROGRAM_OR_FILE:PACKAGE…  Installs the packages of those that are missing, if it can. Otherwise their tests fail.
debian() {
  local pair missing=()
  for pair; do
    command -v "${pair%%:*}" >/dev/null || [ -e "${pair%%:*}" ] || missing+=("${pair#*:}")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    echo "Tests will fail without these Debian packages, which only root can install: ${missing[*]}"
    return 0
  fi
  local apt=(env DEBIAN_FRONTEND=noninteractive apt-get -o Acquire::Retries=3 -o DPkg::Lock::Timeout=120)
  { "${apt[@]}" update; "${apt[@]}" install -y --no-install-recommends "${missing[@]}"; } >"$work/apt" 2>&1 || cat "$work/apt"
}

# conda_forge PROGRAM PACKAGE…  Installs the packages for this run, if the program is missing.
conda_forge() {
  local program=$1
  shift
  command -v "$program" >/dev/null && return 0
  if ! command -v micromamba >/dev/null; then
    echo "Tests will fail without $program. With micromamba in PATH, this script installs it."
    return 0
  fi
  local create=(micromamba create -y -q -p "$work/$program" -c conda-forge "$@")
  { "${create[@]}" || "${create[@]}"; } >"$work/conda" 2>&1 || cat "$work/conda"
  PATH=$PATH:$work/$program/bin
}

# Installs the dependencies, and the programs that `npm test` and test/promises use.
install_all() {
  debian chromium:chromium nats-server:nats-server nginx:nginx haproxy:haproxy openssl:openssl xz:xz-utils ps:procps curl:curl git:git \
    python3:python3 zsh:zsh fish:fish gcc:gcc /usr/include/stdio.h:libc6-dev /usr/include/openssl/sha.h:libssl-dev &
  conda_forge minio minio-server
  npm ci
  wait
  PATH=$PWD/node_modules/.bin:$PATH
}

# Builds the packages of releases beforehand, so that no test spends its time limit on that.
build_releases() {
  node test/released/packages.ts || echo 'The package of a release could not be built. Its tests will try again.'
}

# reported COMMAND…  Runs a command of the test runner, and keeps its report for scripts/test-report.ts.
reported() {
  reports+=("$work/report-${#reports[@]}.json")
  "$@" --reporter=default --reporter=./scripts/test-times.ts --reporter=json --outputFile.json="${reports[-1]}" || status=1
}
