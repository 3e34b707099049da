name: fuzz

on:
  schedule:
    - cron: "43 2 * * 3"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  clusterfuzzlite:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: google/clusterfuzzlite/actions/build_fuzzers@v1
        with:
          language: rust
          sanitizer: address
      - uses: google/clusterfuzzlite/actions/run_fuzzers@v1
        with:
          github-token: ${{ secrets.GITHUB_TOKEN }}
          fuzz-seconds: 3600
          mode: batch
          sanitizer: address
