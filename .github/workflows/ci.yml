# What a change must pass: `.ci/run`, which runs in the same way on any machine.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    # Each night, and when started by hand, all checks run instead of the quick ones. They take hours, so they are split.
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON((github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '[1, 2, 3, 4, 5, 6, 7, 8]' || '[1]') }}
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
      - run: sudo apt-get update -q && sudo apt-get install -y -q kcat maven default-jdk-headless strace valgrind shellcheck
      # With CI set, a check fails if it lacks a tool.
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: |
          sudo apt-get install -y -q --no-install-recommends busybox-static docker-compose prometheus qemu-user libgcc-s1-arm64-cross
          rustup target add aarch64-apple-darwin aarch64-unknown-linux-gnu
      - run: .ci/run ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && format('--full --shard {0}/8', matrix.shard) || '' }}

  # docker/build creates the image for the processor that it runs on. Here it compiles as on a Mac.
  image-arm64:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: docker/build --in-container && docker compose -f docker/compose.yaml up --wait

  macos:
    runs-on: macos-15
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - run: compat-tests/run unit baseline
      - run: compat-tests/run packages --profile dev --step wheel

  # The other jobs run for a tag such as v1.2.3. Each platform builds and tries its own packages.
  release-build:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - name: Build and try the packages
        run: |
          mkdir -p release/packages release/images release/jars
          for package in archive wheel npm maven go; do
            compat-tests/run packages --step "$package"
            case $package in
              archive | wheel) cp target/packages/* release/packages/ ;;
              npm) cp target/packages/*.tgz "release/packages/ottla-npm-${GITHUB_REF_NAME#v}-$(rustc --print host-tuple).tgz" ;;
              maven) cp -R target/packages/maven/ottla/ottla-binary-* release/jars/ ;;
            esac
          done
      - name: Build the image
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update -q
          sudo apt-get install -y -q busybox-static
          docker/build
          docker compose -f docker/compose.yaml up --wait
          docker save --output "release/images/$(dpkg --print-architecture).tar" ottla
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: release

  release:
    needs: [check, macos, release-build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - uses: actions/checkout@v4
        with:
          path: source
          persist-credentials: false
      - name: Build the Go module, and the Java library with the jars of all platforms
        working-directory: source
        env:
          GH_TOKEN: ""
        run: |
          mkdir -p target/packages/maven
          mv ../jars target/packages/maven/ottla
          packages/build maven-library
          packages/build go
          tar -C target/packages -czf "../packages/ottla-maven-${GITHUB_REF_NAME#v}.tar.gz" maven
          cp target/packages/ottla-go-* ../packages/
      - name: Push one image for both architectures
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "images/$architecture.tar"
            docker tag ottla "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Draft the release
        working-directory: packages
        run: |
          sha256sum ottla-* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --generate-notes ./*
