name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: Python ${{ matrix.python }}
    if: github.event_name != 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.15"] # the oldest and the newest supported version
    # .ci/run installs Debian's packages as root. The init process reaps the brokers that tests kill.
    container:
      image: python:${{ matrix.python }}-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
        with:
          path: triplewire
          fetch-depth: 0 # the comparison takes the last release from the history
      - uses: ./triplewire/.github/actions/prepare
      - run: triplewire/.ci/run

  # The manual installs without the lock, so a new release of a dependency reaches users at once.
  newest-dependencies:
    name: Without the lock
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      image: python:3.15-bookworm
      options: --init
    env:
      LOCK: /dev/null
    steps:
      - uses: actions/checkout@v7
        with:
          path: triplewire
          fetch-depth: 0
      - uses: ./triplewire/.github/actions/prepare
      - run: triplewire/.ci/run test-quick test-promises

  test-all:
    name: All tests, part ${{ matrix.part }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]
    container:
      image: python:3.11-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
        with:
          path: triplewire
          fetch-depth: 0
      - uses: ./triplewire/.github/actions/prepare
      - run: triplewire/.ci/run test-all PART=${{ matrix.part }}/${{ strategy.job-total }}

  # The packages are kept with the run. Nothing is published.
  packages:
    name: Build and check the packages
    if: github.ref_type == 'tag'
    runs-on: ubuntu-latest
    timeout-minutes: 20
    container:
      image: python:3.11-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 22
      - run: .ci/packages "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: dist/
