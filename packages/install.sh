#!/bin/sh
# Installs Ottla's binary in $OTTLA_INSTALL_DIR, or else in ~/.local/bin. Each release has a copy of this script, which installs that release.
set -eu
archives=

fail() {
    echo "Ottla was not installed: $1" >&2
    exit 1
}

download() {
    if command -v curl > /dev/null; then curl -fsSL -o "$2" "$1"; else wget -q -O "$2" "$1"; fi ||
        fail "could not download $1. If this release lacks your platform, use the install.sh of an earlier one"
}

# A function, so that half of this script does nothing.
main() {
    [ "$archives" ] || fail "this is the template; use the install.sh of a release"
    case $(uname -s) in
        Linux) system=unknown-linux-gnu ;;
        Darwin) system=apple-darwin ;;
        MINGW* | MSYS* | CYGWIN*) fail "on Windows, unpack $archives-x86_64-pc-windows-gnu.zip. If this release lacks it, use WSL or Docker" ;;
        *) fail "there is no binary for $(uname -s)" ;;
    esac
    case $(uname -m) in
        x86_64 | amd64) processor=x86_64 ;;
        aarch64 | arm64) processor=aarch64 ;;
        *) fail "there is no binary for $(uname -m)" ;;
    esac
    url=$archives-$processor-$system.tar.gz
    directory=${OTTLA_INSTALL_DIR:-$HOME/.local/bin}
    mkdir -p "$directory" || fail "set OTTLA_INSTALL_DIR to a directory that you can write to"
    [ ! -d "$directory/ottla" ] || fail "$directory/ottla is a directory"
    # Beside its destination, so that the new binary replaces the old one in one step, even while that runs.
    work=$(mktemp -d "$directory/.ottla-XXXXXX") || fail "set OTTLA_INSTALL_DIR to a directory that you can write to"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    download "$url" "$work/archive"
    download "$url.sha256" "$work/expected"
    actual=$(if command -v sha256sum > /dev/null; then sha256sum; else shasum -a 256; fi < "$work/archive") || fail "it needs sha256sum or shasum"
    [ "${actual%% *}" = "$(cut -d ' ' -f 1 "$work/expected")" ] || fail "the checksum of $url is wrong"
    tar -xzof "$work/archive" -C "$work" ottla
    mv -f "$work/ottla" "$directory/ottla"
    echo "Installed $directory/ottla"
    case :$PATH: in
        *:"$directory":*) ;;
        *) echo "Add $directory to your PATH to run it as ottla." ;;
    esac
}

main
