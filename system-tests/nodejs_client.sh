#!/usr/bin/env bash
# Type-checks, lints and runs a copy of examples/node, with types from a running agent: system-tests/nodejs_client.sh BINARY
set -euo pipefail
gossip=$(realpath "${1:?usage: system-tests/nodejs_client.sh BINARY}")
cd "$(dirname "$0")/../examples/node"

place=$(mktemp -d)
trap 'jobs -p | xargs -r kill; wait; rm -rf "$place"' EXIT
git ls-files -co --exclude-standard | xargs cp --parents -t "$place"
cd "$place"
export GOSSIP_SOCKET=$place/agent.sock

# Runs a command, which must end with this exit code and print this pattern.
expect() {
    local printed code=0
    printed=$(timeout 60 "${@:3}" 2>&1) || code=$?
    if [ $code -ne "$1" ] || ! grep -qE "$2" <<< "$printed"; then
        printf 'error: %s: expected exit code %d and %s, got %d and:\n%s\n' "${*:3}" "$1" "$2" $code "$printed" >&2
        exit 1
    fi
}

XDG_STATE_HOME=$place "$gossip" agent --bind 127.0.0.1:0 > /dev/null &
"$gossip" status --ready
npm ci
npm run --silent types
npm run --silent check
npm run --silent lint

node src/worker.ts &
worker=$!
expect 0 '^3$' node src/submit.ts three short words
expect 0 '^0$' node src/submit.ts
expect 1 'the input is not text' "$gossip" submit --can count --wait --retries 0 <<< $'\xff'
# This input takes many reads, and has a line separator of Unicode between its words.
printf '\303\244\342\200\250%.0s' {1..100000} > long
expect 0 '^100000$' "$gossip" submit --can count --wait long
kill $worker
wait $worker || true

"$gossip" work --can count -- false > /dev/null &
expect 1 'has ended as failed' node src/submit.ts in vain

# A field that the API lacks must fail the type check.
sed -i 's/{ can, data,/{ can, input: data,/' src/submit.ts
expect 2 "'input' does not exist" npm run --silent check
echo "the example runs"
