name: Toolchains
description: Installs the compilers and runtimes that CONTRIBUTING.md lists.
runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@1.100
      with:
        components: clippy, rustfmt
    - uses: actions/setup-python@v6
      with:
        # The last version is the default. The published applications among the cases need the other.
        python-version: |
          3.11
          3.15
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-node@v6
      with:
        node-version: 26
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - shell: bash
      run: |
        sudo add-apt-repository --yes ppa:ubuntu-toolchain-r/test
        sudo apt-get install -y -qq gcc-16
        for name in cc gcc; do sudo ln -sf /usr/bin/gcc-16 "/usr/local/bin/$name"; done
