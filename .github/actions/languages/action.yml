name: Languages
description: Installs the versions of Python, Java, Maven, Node and Go that the scripts, the checks and the test libraries need.

runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        python-version-file: .python-version
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-node@v7
      with:
        node-version: 26
    - uses: actions/setup-go@v7
      with:
        go-version-file: packages/go/go.mod
        go-version-file-latest-patch: true
        cache: false
    # On Windows, the tests use the Maven of their kit.
    - if: runner.os != 'Windows'
      shell: bash
      env:
        VERSION: 3.10.3
      run: |
        curl --fail --silent --show-error "https://repo.maven.apache.org/maven2/org/apache/maven/apache-maven/$VERSION/apache-maven-$VERSION-bin.tar.gz" | tar -xz -C "$RUNNER_TEMP"
        echo "$RUNNER_TEMP/apache-maven-$VERSION/bin" >> "$GITHUB_PATH"
