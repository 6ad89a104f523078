# The binary and the packages on the systems that the other checks only emulate or compile for.
name: systems

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  systems:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, windows-2025, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
    env:
      MOLDAU_BINARY: ${{ github.workspace }}/bin/moldau${{ startsWith(matrix.runner, 'windows') && '.exe' || '' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: ./.github/actions/maven
      - run: |
          go build -o bin/ ./cmd/moldau
          go build -C compat -o ../bin/ ./cmd/moldau-compat
      - name: the file system and the ports
        run: go test ./logstore/vfs ./internal/listen
      - name: the suite
        run: |
          # The commands that restart the broker need the signals of Unix.
          if [ "$RUNNER_OS" = Windows ]; then restart=(-u RESTART); else restart=(); fi
          scripts/with-broker moldau env "${restart[@]}" scripts/suite
      - name: Python
        working-directory: packages/python
        run: |
          unset MOLDAU_BINARY # pip compiles the binary, as it does for a git URL.
          pip install -c requirements-dev.txt . kafka-python pytest pytest-asyncio pytest-xdist
          pytest
          python tests/starts.py 200
      - name: Node.js
        working-directory: packages/node
        run: npm ci --ignore-scripts && npm run build && npm test
      - name: npm installs from git
        run: |
          unset MOLDAU_BINARY
          mkdir "$RUNNER_TEMP/project" && cd "$RUNNER_TEMP/project" && npm init -y
          npm install --allow-git=root "git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY#$GITHUB_SHA"
          node -e 'require("moldau").Moldau.start()'
      - name: JVM
        run: mvn -B -ntp -f packages/jvm test
