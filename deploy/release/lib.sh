# shellcheck shell=bash
# Functions of check, check-package and deploy/image/check.

fail() {
	echo "FAIL: $1" >&2
	exit 1
}

# await COMMAND... repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 60))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < deadline)) || fail "no success within a minute: $*"
		sleep 0.1
	done
}

pid=
start_node() {
	"$@" --log-level warn &
	pid=$!
}

stop_node() {
	local node=$pid
	pid=
	kill "$node"
	wait "$node" || fail "the node did not stop cleanly"
}

# round_trip MOLDAU ADDRESS writes a record and reads it. MOLDAU is the command of the client.
round_trip() {
	await "$1" topics list -b "$2"
	"$1" topics create release -b "$2" >/dev/null
	echo vltava | "$1" produce release -q -b "$2"
	expect_record "$@"
}

expect_record() {
	local got
	await "$1" topics list -b "$2"
	got=$("$1" consume release -b "$2")
	[ "$got" = vltava ] || fail "read \"$got\", want \"vltava\""
}
