# shellcheck shell=bash disable=SC2034,SC2154 # The script run sources this file, and they share variables.
# Three nodes of Redpanda, on the ports 19092 to 19094.
repository=https://github.com/ThreeDotsLabs/watermill-kafka
revision=8bccba2f67fd3bb7f94eda9febb00b954f9f38ae

prepare() {
	docker compose version
	need_image provectuslabs/kafka-ui:latest
	go mod download
}

run_tests() {
	swap_image docker-compose.yml redpandadata/redpanda v26.1.7
	make up
	GOFLAGS="${GOFLAGS:-} -json -count=1" make test >"$report"
}

clean_up() { docker compose down -v; }
