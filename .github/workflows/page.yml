# Publishes the page of a release on GitHub Pages.
#
# A share link opens with the release that made it, but a deployment replaces the whole site. So the branch
# `site` keeps all exports, and each release adds to it.
name: page

on:
  release:
    types: [released]
  workflow_dispatch:

concurrency: page

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  export:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          # All branches.
          fetch-depth: 0
      - uses: actions/setup-node@v5
        with:
          node-version: 22
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Check out the earlier releases
        run: |
          if git show-ref --quiet --verify refs/remotes/origin/site; then
            git worktree add -b site site origin/site
          else
            git worktree add --orphan -b site site
          fi
      - run: cargo xtask page site
      - name: Keep this release
        run: |
          git config user.name 'github-actions[bot]'
          git config user.email 'github-actions[bot]@users.noreply.github.com'
          git -C site add --all
          git -C site commit --allow-empty --message "page: export $GITHUB_REF_NAME"
          git push origin site
      - uses: actions/upload-pages-artifact@v4
        with:
          path: site

  deploy:
    needs: export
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
