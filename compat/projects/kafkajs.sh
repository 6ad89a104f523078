# shellcheck shell=bash disable=SC2034,SC2154 # The script run sources this file, and they share variables.
# Three brokers of Confluent with ZooKeeper, on the ports 2181 and 9092 to 9100.
repository=https://github.com/tulios/kafkajs
revision=55b0b416308b9e597a5a6b97b0a6fd6b846255dc

prepare() {
	type docker-compose yarn
	# A library of the tests uses SlowBuffer, which Node.js 26 does not have.
	node -e 'require("buffer").SlowBuffer || (console.log("its tests need Node.js 22"), process.exit(1))'
	need_image confluentinc/cp-zookeeper:5.4.2
	yarn install --frozen-lockfile --ignore-scripts
}

run_tests() {
	swap_image docker-compose.2_4.yml confluentinc/cp-kafka 5.4.2
	# This is "yarn test" without its linter. Some tests share a title, so the report names their files, too.
	JEST_JUNIT_OUTPUT_DIR=$out JEST_JUNIT_OUTPUT_NAME=report JEST_JUNIT_TITLE='{filename}: {classname} {title}' DO_NOT_STOP=1 \
		./scripts/testWithKafka.sh 'yarn jest --ci --maxWorkers=4 --no-watchman --forceExit'
}

clean_up() {
	docker-compose -f docker-compose.2_4.yml logs kafka1 kafka2 kafka3
	docker-compose -f docker-compose.2_4.yml down -v
}
