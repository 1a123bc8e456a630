# A change must pass the jobs `test`, `lint` and `quick`. `.ci/run` does the same on any machine.
# A tag is published when those jobs and the builds have passed. The job `full` runs each night and on request, and does not hold up a release.
# The runners are not the newest: Ubuntu 26.04 lacks the conda that provides micromamba, and what is built on macOS 15 also runs on later versions.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
    inputs:
      allow-missing-platforms:
        description: Publish the chosen tag even if macOS fails. On npm and Maven, that version then lacks macOS for good.
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    env: &lean-builds
      # .ci/run sets these only without `target`. A run from the cache needs the same, or it would compile everything a second time.
      CARGO_INCREMENTAL: "0"
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@v7
      - &rust
        run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt && rustup default 1.100
      - &room
        name: Make room for builds and images
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift
      - &cache
        uses: actions/cache@v6
        with:
          path: |
            ~/.cargo/registry
            target
            compat-tests/.work
          key: ${{ github.job }}-${{ hashFiles('Cargo.lock') }}-${{ hashFiles('compat-tests/checks/**/*.py', 'compat-tests/rig/*.py') }}
          restore-keys: ${{ github.job }}-${{ hashFiles('Cargo.lock') }}-
      - run: cargo test --no-fail-fast

  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    env: *lean-builds
    steps:
      - uses: actions/checkout@v7
      - *rust
      - &languages
        uses: ./.github/actions/languages
      - *cache
      - run: .ci/run --sudo lint

  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env: *lean-builds
    steps:
      - uses: actions/checkout@v7
      - *rust
      - *languages
      - *room
      - *cache
      # As root, each check installs its own packages. Ubuntu has none of micromamba, and its Compose 1 is older than the runner's engine.
      - &tools
        name: Provide micromamba and docker-compose
        run: |
          conda create --quiet --yes --prefix "$RUNNER_TEMP/micromamba" --override-channels --channel conda-forge micromamba
          sudo ln -sf "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/libexec/docker/cli-plugins/docker-compose /usr/local/bin/
      - &access
        name: Let checks reach the clone after they give up root's rights
        run: chmod o+rx "$HOME"
      - run: .ci/run --sudo --quick --without lint

  # It takes hours, so it is split. The shards have no cache, since they would displace those of the jobs above.
  full:
    if: github.event_name == 'schedule' || (github.event_name == 'workflow_dispatch' && !inputs.allow-missing-platforms)
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    timeout-minutes: 240
    env: *lean-builds
    steps:
      - uses: actions/checkout@v7
        with:
          # The check `operations` upgrades from the last release.
          fetch-depth: 0
      - *rust
      - *languages
      - *room
      - *tools
      - *access
      # The system tests need Kafka's sources.
      - run: .ci/run --sudo --full --shard ${{ matrix.shard }}/8 --without lint system-tests

  # docker/build creates the image for the processor that it runs on. Here it compiles as on a Mac.
  image-arm64:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - run: PGO=required docker/build --in-container && docker compose -f docker/compose.yaml up --wait

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - *languages
      - run: compat-tests/run unit stored-data
      - run: compat-tests/run packages --profile dev --step wheel

  build-windows:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      PROFILE: ${{ (github.ref_type == 'tag' || github.event_name == 'workflow_dispatch') && 'dist' || 'dev' }}
      CARGO_INCREMENTAL: "0"
      CARGO_PROFILE_DEV_DEBUG: "false"
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal --target x86_64-pc-windows-gnu && rustup default 1.100
      - *languages
      - run: sudo apt-get update -q && sudo apt-get install -y -q gcc-mingw-w64-x86-64-win32
      - name: Compile, pack, and gather what the tests on Windows need
        run: |
          binary=$(docker/compile "$PROFILE" --windows)
          compat-tests/windows-kit "$binary" target/windows
      - uses: actions/upload-artifact@v7
        with:
          name: windows-packages
          path: target/windows/publish
          overwrite: true
          retention-days: ${{ env.PROFILE == 'dist' && 30 || 1 }}
      - uses: actions/upload-artifact@v7
        with:
          name: windows-kit
          path: target/windows/kit
          overwrite: true
          retention-days: ${{ env.PROFILE == 'dist' && 30 || 1 }}

  # The packages for Windows are published only if this job passes.
  windows:
    needs: build-windows
    runs-on: windows-2025
    timeout-minutes: 120
    env:
      # What users of the Rust library have. The kit covers the build with MinGW.
      RUSTUP_TOOLCHAIN: 1.100-x86_64-pc-windows-msvc
      CARGO_INCREMENTAL: "0"
      CARGO_PROFILE_DEV_DEBUG: "false"
    # One command in each step, since PowerShell goes on after a failure.
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: windows-kit
          path: target/kit
      - *languages
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal --no-self-update
      - run: python compat-tests/run-on-windows target/kit
      - if: ${{ !cancelled() }}
        run: cargo test --locked --no-fail-fast

  # The other jobs run for a tag such as v1.2.3: see RELEASING.md. Each platform builds and tries its own packages, also in a run by hand.
  build-linux:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    steps: &build
      - uses: actions/checkout@v7
      - *languages
      - if: github.ref_type == 'tag'
        run: packages/release check "$GITHUB_REF_NAME"
      - run: rustup toolchain install 1.100 --profile minimal --component llvm-tools && rustup default 1.100
      - name: Fail rather than build without profile-guided optimisation
        run: echo PGO=required >> "$GITHUB_ENV"
      # The later steps pack this binary.
      - run: docker/compile dist
      - run: compat-tests/run packages --step archive --step wheel --step npm --step maven --step go
      - if: runner.os == 'Linux'
        run: |
          sudo apt-get update -q && sudo apt-get install -y -q busybox-static
          docker/build && docker compose -f docker/compose.yaml up --wait
          docker/build --dev && docker run --rm ottla:dev ottla config --print | grep ottla.dev.enable=true
      - run: packages/release build
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/publish
          overwrite: true

  build-macos:
    if: github.ref_type == 'tag' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    steps: *build

  publish-linux:
    needs: [test, lint, quick, build-linux]
    if: github.ref_type == 'tag' && (github.event_name == 'push' || inputs.allow-missing-platforms)
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    env:
      RUNNERS: ubuntu-*
      WINDOWS_RESULT: skipped
      CHANNELS: github go image pypi
    steps: &publish
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: ${{ env.RUNNERS }}
          path: target/publish
          merge-multiple: true
      - if: env.WINDOWS_RESULT == 'success'
        uses: actions/download-artifact@v8
        with:
          name: windows-packages
          path: target/publish
      - *languages
      - run: sudo apt-get update -q && sudo apt-get install -y -q buildah skopeo
      # It runs the plugins of Maven and npm, so it gets no secret, and not the variables with which npm's trusted publishing logs in.
      - run: env -u ACTIONS_ID_TOKEN_REQUEST_URL -u ACTIONS_ID_TOKEN_REQUEST_TOKEN packages/release assemble
      - run: xargs packages/release publish ${{ inputs.allow-missing-platforms && '--allow-missing-platforms' || '' }} <<< "$CHANNELS"
        env:
          GITHUB_TOKEN: ${{ github.token }}
          HOMEBREW_TOKEN: ${{ secrets.HOMEBREW_TOKEN }}
          IMAGE_USER: ${{ secrets.IMAGE_USER }}
          IMAGE_TOKEN: ${{ secrets.IMAGE_TOKEN }}
          PYPI_TOKEN: ${{ secrets.PYPI_TOKEN }}
          NPM_TOKEN: ${{ secrets.NPM_TOKEN }}
          MAVEN_USER: ${{ secrets.MAVEN_USER }}
          MAVEN_PASSWORD: ${{ secrets.MAVEN_PASSWORD }}
          MAVEN_SIGNING_KEY: ${{ secrets.MAVEN_SIGNING_KEY }}

  # It also runs if macOS or a channel has failed. npm and Maven then fail before they upload a version that lacks a platform.
  # If Windows has failed, all channels are published without it.
  publish-all:
    needs: [macos, windows, build-linux, build-macos, publish-linux]
    if: ${{ !cancelled() && needs.publish-linux.result != 'skipped' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
      packages: write
      # For npm's trusted publishing.
      id-token: write
    env:
      # Not '*': the artifacts for Windows exist before they are tested.
      RUNNERS: ${{ needs.macos.result == 'success' && '{ubuntu,macos}-*' || 'ubuntu-*' }}
      WINDOWS_RESULT: ${{ needs.windows.result }}
      CHANNELS: github go homebrew image pypi npm maven
    steps: *publish

  publish-crates:
    needs: [test, lint, quick, build-linux]
    if: github.ref_type == 'tag' && (github.event_name == 'push' || inputs.allow-missing-platforms)
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - *languages
      - run: packages/build crate
      - run: packages/release publish crates
        env:
          CRATES_TOKEN: ${{ secrets.CRATES_TOKEN }}
