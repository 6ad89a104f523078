#!/bin/bash
# The entry point, also as /entrypoint.sh. It runs the command, and first does what the entry points of Bitnami and Redpanda do.
case "$*" in
*/run.sh*) /opt/bitnami/scripts/kafka/setup.sh || exit ;;
esac
# shellcheck disable=SC2048,SC2086 # The arguments are split on purpose.
case ${1%% *} in
redpanda | rpk) set -f && set -- $1 "${@:2}" ;; # Files have "redpanda start" as one argument.
cluster | topic) set -f && set -- rpk $* ;;
esac
exec "$@"
