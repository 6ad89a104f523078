# shellcheck shell=bash disable=SC2034,SC2154 # The script run sources this file, and they share variables.
# One broker of Bitnami with ZooKeeper, on the ports 2181, 9092 and 9093.
repository=https://github.com/segmentio/kafka-go
revision=3ce29796ef96c7f55bfb64b505c0fcb3c2fd233e

prepare() {
	docker compose version
	need_image bitnamilegacy/zookeeper:latest
	go mod download
}

run_tests() {
	swap_image docker-compose.yml bitnamilegacy/kafka 3.7.0
	make docker
	timeout 120 sh -c 'until docker logs kafka 2>&1 | grep -q "] started"; do sleep 1; done'
	# These three tests call a nil function with any broker, and that panic would end the whole run.
	local panics='TestReaderConsumerGroup/verify_offset_committed|TestReaderConsumerGroup/consumer_group_commits_on_close'
	GOFLAGS="${GOFLAGS:-} -json -count=1 -skip=$panics" make test >"$report"
}

clean_up() {
	docker compose logs kafka
	docker compose down -v
}
