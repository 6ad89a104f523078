# shellcheck shell=bash disable=SC2034,SC2154 # The script run sources this file, and they share variables.
# Six brokers of Confluent, a schema registry behind nginx, and a KDC, on ports from 8000 to 9013.
repository=https://github.com/platformatic/kafka
revision=f84b496dd6247411366791b74cd871bf6a3b944e

prepare() {
	type pnpm kinit
	docker compose version
	need_image "$(docker compose config --images | grep nginx)"
	docker image inspect plt-kafka-kdc:latest >/dev/null || docker compose build kdc
	pnpm install --frozen-lockfile
}

run_tests() {
	swap_image docker-compose.yml confluentinc/cp-kafka 8.1.0
	swap_image docker-compose.yml confluentinc/cp-schema-registry 8.1.0
	# Without this variable, the broker for SASL does not start: docs/reference/deviations.md#unsigned-tokens.
	sed -i.orig $'/KAFKA_SASL_OAUTHBEARER_EXPECTED_ISSUER/a\\\n      KAFKA_MOLDAU_OAUTHBEARER_UNSAFE: "true"\n' docker-compose.yml
	docker compose up -d --wait
	NODE_OPTIONS="--test-reporter=junit --test-reporter-destination=$report --test-reporter-destination=stdout" pnpm run test:ci
}

clean_up() {
	docker compose logs
	docker compose down -v
}
