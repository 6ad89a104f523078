name: setup
description: Install Go, Python, Node.js, Java, Maven and the programs that the checks start
runs:
  using: composite
  steps:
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
    - shell: bash
      run: |
        sudo apt-get update -q
        sudo apt-get install -qy --no-install-recommends kcat nftables rpm
        # Tests make user namespaces, which Ubuntu forbids by default.
        sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
