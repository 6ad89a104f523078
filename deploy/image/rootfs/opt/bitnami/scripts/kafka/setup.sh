#!/bin/sh
# Writes server.properties from the KAFKA_ variables, and runs the user's scripts before the first start.
set -e
file=/opt/kafka/config/server.properties mark=/bitnami/kafka/.user_scripts_initialized
# By the checksum, launch notices that a script has edited the file. The start repeats the messages.
[ -e /opt/kafka/.written ] || { moldau environment --write-config $file && md5sum $file >/opt/kafka/.written; } 2>/dev/null || true
[ ! -e $mark ] || exit 0
for script in /docker-entrypoint-initdb.d/*.sh; do
	[ -e "$script" ] || exit 0
	# shellcheck source=/dev/null
	if [ -x "$script" ]; then "$script"; else . "$script"; fi
done
touch $mark
