# A tag creates a draft release. A manual run only builds and tests. See docs/releasing.md.
name: Release
on:
  push:
    tags: ["v*"]
  workflow_dispatch:
permissions:
  contents: read

jobs:
  artifacts:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: .ci/release/build
      - run: .ci/release/test
      - name: Check the action
        uses: ./.github/actions/rehearse
        with:
          wheel: target/artifacts/*.whl
          args: check --static
      - uses: actions/upload-artifact@v7
        with:
          name: release-${{ matrix.runner }}
          path: target/artifacts

  crates:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - run: cargo package --locked --package 'rehearsal*'

  draft:
    if: github.event_name == 'push'
    needs: [artifacts, crates]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: release-*
          path: target/downloads
      - run: .ci/release/publish "$GITHUB_REF_NAME" target/downloads/*
        env:
          GH_TOKEN: ${{ github.token }}
