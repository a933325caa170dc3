# An image for one node. To build and run it:
#
#   docker build -t kv .
#   docker run -v kv-data:/data -p 127.0.0.1:7101:7101 -e KV_PLAIN_HTTP_FROM=private kv --name a
#
# Without that variable, the node serves only programs in its container. Requests to a published port arrive from a
# private address, so the variable lets in everybody who reaches the port. That is why it is published on 127.0.0.1.
#
# It also runs the other commands, as in `docker run kv status`. compose.yaml starts a cluster of three nodes.
#
# For the page and three nodes in one container:
#
#   docker run --rm -p 127.0.0.1:7700-7701:7700-7701 -p 127.0.0.1:7101-7103:7101-7103 -e KV_PLAIN_HTTP_FROM=private kv play

FROM rust:1.95-slim-bookworm AS build
# Node.js and npm, which build the page.
COPY --from=node:22-bookworm-slim /usr/local /usr/local
RUN rustup target add wasm32-unknown-unknown
WORKDIR /src
COPY Cargo.toml Cargo.lock ./
COPY .cargo .cargo
COPY deploy deploy
# The page contains the manual.
COPY ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md ./
COPY docs docs
COPY clients clients
COPY kv-core kv-core
COPY kv-native kv-native
COPY kv-sim kv-sim
COPY kv-stage kv-stage
COPY kv-wasm kv-wasm
COPY web web
COPY xtask xtask
# The tests are not built, but Cargo needs every member of the workspace.
COPY tests tests
RUN cargo xtask dist

FROM debian:bookworm-slim
# The Helm chart calls Kubernetes with curl.
RUN apt-get update && apt-get install --yes --no-install-recommends curl && rm -rf /var/lib/apt/lists
RUN useradd --system --uid 10001 --user-group --no-create-home kv \
    && install --directory --owner=kv --group=kv /secret \
    && install --directory --owner=kv --group=kv /data
COPY --from=build /src/target/dist/kv /usr/local/bin/kv
COPY deploy/backup.sh /usr/local/bin/kv-backup
COPY deploy/entrypoint.sh /usr/local/bin/kv-entrypoint
USER 10001:10001
ENV KV_LISTEN=0.0.0.0:7101
ENV KV_DATA=/data
ENV KV_PLAY_ALL_ADDRESSES=true
ENV KV_PLAY_DATA=/data/play
VOLUME ["/data"]
EXPOSE 7101
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s --retries=3 CMD ["kv", "ready"]
ENTRYPOINT ["kv-entrypoint"]
