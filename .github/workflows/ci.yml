# Runs what a contributor runs: .ci/run for each change, make test-full every night, and
# the long tests in parts once a week. See docs/internals/testing.rst.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 1 * * *"
    - cron: "17 3 * * 0"
  workflow_dispatch:
    inputs:
      targets:
        description: Targets of make, such as test-release or test-long-agent
        default: test-release
        required: true

permissions:
  contents: read

concurrency:
  group: ${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.targets || 'test' }}
    strategy:
      fail-fast: false
      matrix:
        # A job ends after six hours, so each part of the long tests has its own.
        targets: >-
          ${{ fromJSON(
          inputs.targets && format('[{0}]', toJSON(inputs.targets))
          || github.event.schedule == '17 3 * * 0' && '[
          "test-release", "deb-test", "coverage", "fuzz",
          "test-long-agent", "test-long-clients", "test-long-clusters",
          "test-long-commands", "test-long-containers", "test-long-discovery",
          "test-long-e2db", "test-long-endurance", "test-long-kubernetes",
          "test-long-large", "test-long-maintenance", "test-long-monitoring",
          "test-long-package", "test-long-recoveries", "test-long-restores",
          "test-long-security", "test-long-simulations", "test-long-snapshots",
          "test-long-upgrades", "test-full PYTHON=python3.13"]'
          || github.event.schedule && '["test-full PYTHON=python3.15"]'
          || '[""]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (inputs.targets || github.event.schedule) && 360 || 120 }}
    container:
      # The scripts unpack Debian's packages, which Ubuntu cannot provide.
      image: buildpack-deps:bookworm
      # The tests make namespaces, boot systemd, and leave orphans for init to reap.
      # They mount overlays in /tmp, so that must not be on an overlay itself.
      options: --privileged --init --volume /tmp
    env:
      DEBIAN_FRONTEND: noninteractive
      E2D_TIME_SCALE: "3"
      LC_ALL: C.UTF-8
      CI_CACHE: /var/cache/e2d-ci
      TARGETS: ${{ matrix.targets }}
    steps:
      - name: Install Debian's packages
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends \
            binutils chromium chromium-driver curl e2fsprogs groff iproute2 make mmdebstrap \
            nftables npm podman procps python3 python3-venv qemu-system-x86 rsync runc \
            strace systemd-container uidmap zstd \
            aardvark-dns catatonit crun dnsmasq-base iptables netavark
      - uses: actions/checkout@v7
        with:
          # The tests of upgrades run the last release.
          fetch-depth: 0
          persist-credentials: false
      - name: Let root use the runner's checkout
        run: git config --system --add safe.directory "$PWD"
      - uses: actions/setup-go@v7
        with:
          go-version-file: packaging/bundle/go-version
          check-latest: true
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install Python and Node.js
        run: |
          create() { micromamba create -y -q -c conda-forge --override-channels -p "$@"; }
          create /opt/tools "python=$(cat .python-version)" pip nodejs=26
          create /opt/oldest python=3.13 pip
          create /opt/newest python=3.15 pip
          # Not a whole bin/, which would hide Debian's openssl and others.
          ln -s /opt/tools/bin/python3 /opt/tools/bin/node /opt/tools/bin/npm \
            /opt/oldest/bin/python3.13 /opt/newest/bin/python3.15 /usr/local/bin/
      - name: Name the week
        run: date +WEEK=%G-%V >>"$GITHUB_ENV"
      - name: Keep programs and wheels
        if: env.TARGETS == ''
        uses: actions/cache@v6
        with:
          path: ${{ env.CI_CACHE }}
          # GitHub never replaces a key's content. .ci/cached chooses what it can use.
          key: e2d-ci-${{ env.WEEK }}-${{ hashFiles('scripts/*', 'tests/constraints.txt') }}
          restore-keys: e2d-ci-
      - name: Check and test
        if: env.TARGETS == ''
        run: .ci/run
      - name: Run longer targets
        if: env.TARGETS != ''
        env:
          # A runner has too little disk for the full size.
          LARGE_GB: "0.5"
        run: echo "$TARGETS" | xargs make --keep-going
      - name: Keep the durations
        if: ${{ !cancelled() && env.TARGETS != '' }}
        uses: actions/upload-artifact@v7
        with:
          name: durations-${{ strategy.job-index }}
          path: tests/durations.json
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            build/ci/*.log
            build/tests/*.log
