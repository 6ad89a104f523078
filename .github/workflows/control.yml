# The checks of Apache Kafka itself. They say nothing about the broker, so they run only when
# Kafka's version or a scenario changes.
name: control

on:
  push:
    branches: [main]
    paths: [compat/**]
  pull_request:
    paths: [compat/**]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: control-${{ github.ref }}
  cancel-in-progress: true

jobs:
  control:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: make control
