---
name: CI

"on":
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # A runner promises only 14 GB of disk, which the builds and the images can fill.
      - run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - run: .ci/in-debian .ci/run
