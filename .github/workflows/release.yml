---
name: Release

"on":
  push:
    tags: [v*]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          # The version depends on the history.
          fetch-depth: 0
          persist-credentials: false
      - run: scripts/with-version packaging/publish --check "$GITHUB_REF_NAME"
      # The last stage of the image for arm64 runs programs.
      - uses: docker/setup-qemu-action@v4
        with:
          platforms: arm64
      # A runner promises only 14 GB of disk, which the builds and the images can fill.
      - run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - run: .ci/in-debian make release
      - run: scripts/with-version packaging/publish "$GITHUB_REF_NAME" packages
        env:
          GH_TOKEN: ${{ github.token }}
