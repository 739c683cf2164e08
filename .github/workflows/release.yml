# Builds the files of a release for a tag, and attaches them to a draft.
# See packaging/bundle/README.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Check the tag, and build the tarballs and packages
        run: scripts/build-dist --tag "$GITHUB_REF_NAME"
      - name: Install podman, and qemu for the arm64 image
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq podman qemu-user-static
      - name: Build and run the images
        run: |
          version=${GITHUB_REF_NAME#v}
          mkdir build/images
          for arch in amd64 arm64; do
            podman build --format docker --platform "linux/$arch" \
              --tag "e2d:$version" --file packaging/Containerfile .
            podman run --rm --pull never "e2d:$version" version
            podman save --output "build/images/e2d-$version-image-$arch.tar" "e2d:$version"
          done
          cd build/images
          gzip --no-name -- *.tar
          sha256sum -- *.tar.gz >>../dist/SHA256SUMS
          mv -- *.tar.gz ../dist/
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: build/dist
          compression-level: 0
          if-no-files-found: error

  # Only this job may write, and it runs none of the downloaded code.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
      TAG: ${{ github.ref_name }}
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: dist
      - name: Attach the files to a draft
        run: |
          test ! -e PARTIAL
          sha256sum --check SHA256SUMS
          case $(gh release view "$TAG" --json isDraft --jq .isDraft) in
            true) ;;
            false) echo "$TAG is already published: tag a new version" >&2; exit 1 ;;
            *) gh release create "$TAG" --draft --verify-tag --title "e2d ${TAG#v}" \
                 --notes "NEWS.md lists the changes." ;;
          esac
          gh release upload "$TAG" --clobber ./*
