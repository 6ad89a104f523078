# A tag becomes a draft of a release, images, packages for tests and a Homebrew formula. See docs/internals/releases.md.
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
      - run: sudo apt-get update -q && sudo apt-get install -qy qemu-user-static # For the images of arm64.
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
      - run: deploy/release/tools
      - run: docker login "${REGISTRY%%/*}" --username "$USERNAME" --password-stdin <<<"$TOKEN"
        env:
          USERNAME: ${{ vars.REGISTRY_USER || github.actor }}
          TOKEN: ${{ vars.REGISTRY_USER == '' && github.token || secrets.REGISTRY_TOKEN }}
      - run: deploy/release/build
        env:
          GITHUB_TOKEN: ${{ github.token }}
      - uses: actions/upload-artifact@v7
        with:
          name: formula
          path: dist/homebrew/Formula/moldau.rb

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: ./.github/actions/maven
      - run: packages/build
      # Upload first, because the check runs the newest releases of other people's packages.
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: |
            dist/python
            dist/node
            bin/packages/jvm
            !bin/packages/jvm/*/target
      - run: DIST=dist packages/check

  # A registry never takes a version back, so a maintainer approves these jobs in the environment "packages".
  # Each has one registry and skips what is there already, so it can run again after a failure.
  publish-npm:
    needs: [publish, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: packages
    permissions:
      id-token: write # npm trusts this workflow, and needs no secret.
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      # The platforms go first, because the main package names them.
      - run: |
          case $GITHUB_REF_NAME in *-*) tag=next ;; *) tag=latest ;; esac
          for file in ./dist/node/moldau-[a-z]*.tgz ./dist/node/moldau-[0-9]*.tgz; do
            package=$(tar -xzOf "$file" package/package.json | jq -r '.name + "@" + .version')
            if [ -n "$(npm view "$package" version 2>/dev/null)" ]; then
              echo "$package is published already"
            else
              npm publish --access public --tag "$tag" "$file"
            fi
          done

  publish-pypi:
    needs: [publish, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    environment: packages
    permissions:
      id-token: write # PyPI trusts this workflow, too.
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: dist/python
          skip-existing: true

  publish-maven:
    needs: [publish, packages]
    if: ${{ !contains(github.ref_name, '-') }} # Not for release candidates, because Central limits the bytes of a month.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: packages
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          sparse-checkout: .github/actions
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
          server-id: central
          server-username: CENTRAL_USERNAME
          server-password: CENTRAL_PASSWORD
      - uses: ./.github/actions/maven
      - run: mvn -B -ntp -f bin/packages/jvm -P publish -Dmaven.test.skip deploy
        env:
          CENTRAL_USERNAME: ${{ secrets.CENTRAL_USERNAME }}
          CENTRAL_PASSWORD: ${{ secrets.CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  # The formula downloads the release's archives, so this job waits for the same approval, which follows their publication.
  publish-formula:
    needs: [publish, packages]
    if: ${{ !contains(github.ref_name, '-') }} # Not for release candidates.
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    environment: packages
    steps:
      - uses: actions/checkout@v5
        with:
          repository: moldau-broker/homebrew-tap
          token: ${{ secrets.HOMEBREW_TAP_TOKEN }}
      - uses: actions/download-artifact@v8
        with:
          name: formula
          path: Formula
      - run: |
          git add Formula
          git diff --cached --quiet && exit # An earlier run has pushed it.
          git -c user.name=moldau-release -c user.email=moldau-release@users.noreply.github.com commit -m "moldau $GITHUB_REF_NAME"
          git push
