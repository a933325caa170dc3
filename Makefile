# Short names for the commands of this project. The proxy runs in the foreground; Ctrl-C stops it.

proxy = cargo run -- proxy -p 8080 127.0.0.1:9001 127.0.0.1:9002 127.0.0.1:9003

# The data and logs of the servers on ports 9001 to 9003.
export KV_HOME ?= $(CURDIR)/kv-data/make

.PHONY: dependencies build install run_proxy run check stop

dependencies:
	cargo xtask setup

build:
	cargo build --release --package kv-native

install:
	cargo xtask install && ln -sf kv "$${CARGO_HOME:-$$HOME/.cargo}/bin/dkv"

run_proxy:
	$(proxy)

run:
	cargo build --bin kv
	KV="$${CARGO_TARGET_DIR:-target}/debug/kv" scripts/cluster-start.sh 3 9001 && $(proxy)

check:
	cargo xtask lint && cargo xtask test

stop:
	scripts/cluster-stop.sh
