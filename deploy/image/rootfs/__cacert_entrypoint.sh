#!/bin/bash
# The entry point of apache/kafka, which wrapper scripts call. There it can add certificates to the JVM's truststore.
[ -z "$USE_SYSTEM_CA_CERTS" ] || echo "moldau: USE_SYSTEM_CA_CERTS has no effect; mount certificate authorities at /etc/ssl/certs" >&2
exec "$@"
