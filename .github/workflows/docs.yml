# Publishes the manual with GitHub Pages. In the repository's settings, the source of Pages must be GitHub Actions.
name: Manual
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency: pages
jobs:
  build:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      pages: read
    # DocC reads the compiled libraries.
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update -qq && apt-get install -y -qq make python3 python3-venv
      - uses: actions/checkout@v4
      - run: git config --global --add safe.directory "$PWD"
      - id: pages
        uses: actions/configure-pages@v5
      - run: make docs
        env:
          SITE_URL: ${{ steps.pages.outputs.base_url }}
      - uses: actions/upload-pages-artifact@v3
        with:
          path: .build/site
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v4
