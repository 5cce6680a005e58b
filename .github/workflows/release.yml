# For a tag such as v0.1.5: builds the packages for x86-64 and ARM64, and attaches them to a draft
# of the release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      # The image has etcd's own etcdctl and etcdutl.
      - uses: actions/setup-go@v5
        with:
          go-version-file: checks/interop/etcd/go.mod
      - run: |
          git config --global --add safe.directory "$PWD"
          apt-get update && apt-get install --yes debhelper help2man lintian python3-venv umoci
          python3 -m venv target/zig && target/zig/bin/pip install cargo-zigbuild==0.24.1 ziglang==0.17.1
          cargo install --locked mdbook@0.5.2
      - run: PATH=$PWD/target/zig/bin:$PATH packaging/build
      - name: The version is that of the tag, and the package is valid
        run: lintian --allow-root --fail-on=error,warning target/packages/driftless_"${GITHUB_REF_NAME#v}"_*.deb
      - name: The program of the package runs a cluster
        run: apt-get install --yes ./target/packages/*.deb && driftless torture --rounds 5
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/packages

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --notes 'See CHANGELOG.md.' driftless*
        env:
          GH_TOKEN: ${{ github.token }}
