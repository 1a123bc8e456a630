# The clients in compat-tests/ and examples/ are left out, because the checks pin their versions on purpose.
version: 2
updates:
  # After an update, run `compat-tests/run dependencies --write` and commit THIRD-PARTY-LICENSES, which lists the crates in the binary.
  - package-ecosystem: cargo
    directory: /
    schedule:
      interval: monthly
    groups:
      compatible:
        update-types: [minor, patch]

  - package-ecosystem: github-actions
    directories: ["/", "/.github/actions/*"]
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ["*"]
