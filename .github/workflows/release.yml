# A tag vVERSION builds, tests and publishes a release.  A manual run builds and tests, but publishes nothing.
# ../RELEASING.md has the steps.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  names:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
      charts: ${{ steps.names.outputs.charts }}
    steps:
      - uses: actions/checkout@v7
      - id: names
        env:
          REGISTRY: ${{ vars.CONTAINER_REGISTRY }}
        run: |
          : "${REGISTRY:?set the variable CONTAINER_REGISTRY of the repository, see .github/RELEASING.md}"
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml)
          if [[ $GITHUB_REF_TYPE == tag && $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but pyproject.toml has the version $version"
            exit 1
          fi
          {
            echo "version=$version"
            echo "image=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/odradek"
            echo "charts=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >>"$GITHUB_OUTPUT"

  third-tier:
    needs: names
    uses: ./.github/workflows/nightly.yml

  sdist-and-pure-wheel:
    needs: names
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install build twine kafka-python
      - id: page
        run: python .github/package_page.py
      - run: python -P -m build --sdist
      - run: ODRADEK_BUILD=pure pip wheel --no-deps --no-cache-dir --wheel-dir dist dist/*.tar.gz
      - run: twine check --strict dist/*
      - run: pip install dist/*.whl && python -P tests/wheel/installed.py pure
      - run: pip install --force-reinstall --no-deps dist/*.tar.gz && python -P tests/wheel/installed.py kernel
      - uses: actions/upload-artifact@v7
        with:
          name: python-pure
          path: dist/

  compiled-wheels:
    needs: names
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, ubuntu-24.04-arm, macos-15-intel, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install cibuildwheel==4.4.0
      - run: python .github/package_page.py
      - run: cibuildwheel --config-file .github/cibuildwheel.toml --output-dir dist
      - uses: actions/upload-artifact@v7
        with:
          name: python-${{ matrix.os }}
          path: dist/

  images:
    needs: names
    strategy:
      fail-fast: false
      matrix:
        arch: [amd64, arm64]
        suffix: ["", -full]
    runs-on: ${{ matrix.arch == 'arm64' && 'ubuntu-24.04-arm' || 'ubuntu-24.04' }}
    timeout-minutes: 40
    env:
      TAG: ${{ needs.names.outputs.image }}:${{ needs.names.outputs.version }}${{ matrix.suffix }}-${{ matrix.arch }}
      EXTRAS: ${{ matrix.suffix && 'all' }}
    steps:
      - uses: actions/checkout@v7
      - run: >-
          docker build -f io/deploy/Dockerfile --build-arg EXTRAS -t "$TAG"
          --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - name: A record survives a restart, and SIGTERM exits with 0
        run: |
          wait_until_ready() { timeout 60 sh -c 'until docker exec node odradek topic list; do sleep 1; done'; }
          docker run --detach --name node "$TAG"
          wait_until_ready
          echo tea | docker exec -i node odradek produce orders
          docker stop node
          test "$(docker wait node)" = 0
          docker start node
          wait_until_ready
          test "$(docker exec node odradek consume orders -e)" = tea
      - run: docker save --output image.tar "$TAG"
      - uses: actions/upload-artifact@v7
        with:
          name: image${{ matrix.suffix }}-${{ matrix.arch }}
          path: image.tar
          retention-days: 7

  chart:
    needs: names
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
      - id: package
        env:
          IMAGE: ${{ needs.names.outputs.image }}
        run: |
          sed -i "s|^  repository: odradek$|  repository: $IMAGE|" io/deploy/chart/values.yaml
          echo "annotations: {odradek/image: '$IMAGE'}" >>io/deploy/chart/Chart.yaml
          helm lint --strict io/deploy/chart
          helm package io/deploy/chart --destination dist
      - uses: actions/upload-artifact@v7
        with:
          name: chart
          path: dist/

  # Nothing is published until everything has been built and tested.
  publish-wheels:
    if: github.event_name == 'push'
    needs: [third-tier, sdist-and-pure-wheel, compiled-wheels, images, chart]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    environment: release
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: python-*
          merge-multiple: true
          path: dist
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          attestations: true
          skip-existing: true # A run that was interrupted can be repeated.

  publish-images:
    needs: [names, publish-wheels]
    strategy:
      matrix:
        suffix: ["", -full]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      attestations: write
      id-token: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: image${{ matrix.suffix }}-a*64
      - id: push
        env:
          TAG: ${{ needs.names.outputs.image }}:${{ needs.names.outputs.version }}${{ matrix.suffix }}
          TOKEN: ${{ github.token }}
        run: |
          docker login "${TAG%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for arch in amd64 arm64; do
            docker load --input ./*-"$arch"/image.tar
            docker push "$TAG-$arch"
          done
          docker buildx imagetools create --tag "$TAG" "$TAG-amd64" "$TAG-arm64"
          digest=$(docker buildx imagetools inspect "$TAG" --format '{{json .Manifest}}' | jq -r .digest)
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@v4
        with:
          subject-name: ${{ needs.names.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false # Only organizations have such records, and they need a further permission.

  publish-chart:
    needs: [names, publish-images]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      attestations: write
      id-token: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: chart
      - uses: actions/attest@v4
        with:
          subject-path: odradek-*.tgz
      - env:
          CHARTS: ${{ needs.names.outputs.charts }}
          TOKEN: ${{ github.token }}
        run: |
          helm registry login "${CHARTS%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push odradek-*.tgz "oci://$CHARTS"
