# A tag becomes a draft of a release, and images. See docs/internals/releases.md.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      # Only root can install the packages into an overlay.
      - run: |
          sudo git config --system safe.directory "$PWD"
          sudo env "PATH=$PATH" deploy/release/check

  publish:
    needs: [ci, check]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
      packages: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      # No cache: another run could have written to it.
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - run: sudo apt-get update -q && deploy/release/tools
      - run: docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$TOKEN"
        env:
          USERNAME: ${{ vars.REGISTRY_USER || github.actor }}
          TOKEN: ${{ vars.REGISTRY_USER == '' && github.token || secrets.REGISTRY_TOKEN }}
      - run: deploy/release/build
        env:
          GITHUB_TOKEN: ${{ github.token }}
