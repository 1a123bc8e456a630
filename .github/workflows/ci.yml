# What a change must pass: `.ci/run`, which runs in the same way on any machine.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    # Each night, and when started by hand, all checks run instead of the quick ones.
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 120 || 45 }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The check `operations` upgrades from an earlier commit.
          fetch-depth: 0
      - run: rustup toolchain install 1.95 --profile minimal --component clippy,rustfmt && rustup default 1.95
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
            compat-tests/.work
          key: ${{ runner.os }}-${{ hashFiles('Cargo.lock', 'compat-tests/**') }}
          restore-keys: ${{ runner.os }}-
      - run: sudo apt-get update -q && sudo apt-get install -y -q kcat maven default-jdk-headless strace valgrind
      - run: .ci/run ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--full' || '' }}

  # docker/build creates the image for the processor that it runs on.
  image-arm64:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: sudo apt-get update -q && sudo apt-get install -y -q busybox-static
      - run: docker/build && docker compose -f docker/compose.yaml up --wait
