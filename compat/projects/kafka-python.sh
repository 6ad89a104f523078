# shellcheck shell=bash disable=SC2034,SC2154 # The script run sources this file, and they share variables.
# The fixtures start brokers from a distribution in the project's folder.
repository=https://github.com/dpkp/kafka-python
revision=a3b3836ff3a4b34ebaa42fd93500bfcb16c1e9b7

prepare() {
	type keytool openssl
	python3 -m venv "$out/venv"
	"$out/venv/bin/pip" install -q crc32c lz4 py pytest pytest-mock pytest-timeout python-snappy xxhash zstandard
}

run_tests() {
	"$moldau" kafka-home servers/4.3.0/kafka-bin
	# The other tests use no broker.
	PATH=$out/venv/bin:$PATH PYTEST_ADDOPTS=--junitxml=$report make test PYTESTS=test/integration
}
