# Short names for the commands of this project. docs/five-systems.md lists them.

target := $(or $(CARGO_TARGET_DIR),target)

# `run` and `run_proxy` use the program that KV names. Without KV, they build one first.
program := $(or $(KV),$(target)/debug/kv)
proxy := KV="$(program)" scripts/proxy-start.sh -p 8080 127.0.0.1:9001 127.0.0.1:9002 127.0.0.1:9003

# The folder for the data and logs of the nodes, and for the process id of the proxy.
export KV_HOME ?= $(CURDIR)/kv-data/make

.PHONY: dependencies build install run_proxy run check stop

dependencies:
	cargo xtask setup

build:
	cargo build --release --package kv-native
	ln -sf kv "$(target)/release/dkv"

install:
	cargo xtask install
	ln -sf kv "$${CARGO_HOME:-$$HOME/.cargo}/bin/dkv"

run_proxy:
	$(if $(KV),,cargo build --bin kv)
	$(proxy)

run:
	$(if $(KV),,cargo build --bin kv)
	KV="$(program)" scripts/cluster-start.sh 3 9001
	$(proxy)

check:
	cargo xtask lint
	cargo xtask test

stop:
	scripts/proxy-stop.sh
	if [ -e "$$KV_HOME/registry.json" ]; then scripts/cluster-stop.sh; fi
