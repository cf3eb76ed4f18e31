name: CI
on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: [lint, test, slow]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.stage }}
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - uses: mamba-org/setup-micromamba@v2
        if: matrix.stage == 'lint'
      # The script installs system packages, and some tests create namespaces.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run ${FULL:+--full} "$STAGE"
        env:
          FULL: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'yes' || '' }}
          STAGE: ${{ matrix.stage }}
      # The cache action does not run as root.
      - run: sudo chown --recursive "$USER" target "$CARGO_HOME"

  # Fails if the scenarios miss a mutant that they caught in features/rehearsal-mutants.json.
  mutants:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/toolchains
      - uses: Swatinem/rust-cache@v2
      - run: cargo rehearse mutate --targeted-only --check
        if: ${{ !cancelled() }}
