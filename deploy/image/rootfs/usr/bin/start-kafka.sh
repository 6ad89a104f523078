#!/bin/sh
# The command of wurstmeister's image.
exec /etc/kafka/docker/launch
