# The long checks. A red run opens an issue, or adds a comment to the open one.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions: {}

jobs:
  nightly:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          fetch-depth: 0 # The check of a rolling upgrade builds the previous release.
      - uses: ./.github/actions/setup
      - run: make nightly
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: logs
          path: bin/checks

  systems:
    permissions:
      contents: read
    uses: ./.github/workflows/systems.yml

  # A job of its own, so that no code of the repository runs with the right to write.
  report:
    needs: [nightly, systems]
    if: always() && (needs.nightly.result != 'success' || needs.systems.result != 'success') && github.event_name == 'schedule'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      issues: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
      TITLE: The nightly run is red
      BODY: "Commit ${{ github.sha }}: ${{ github.server_url }}/${{ github.repository }}/actions/runs/${{ github.run_id }}"
    steps:
      - run: |
          number=$(gh issue list --author app/github-actions --json number,title --jq 'map(select(.title == env.TITLE))[0].number // empty')
          if [ -n "$number" ]; then
            gh issue comment "$number" --body "$BODY"
          else
            gh issue create --title "$TITLE" --body "$BODY"
          fi
