#!/bin/sh
# The entry point of the image: a command of kv, or else the options of `kv node`.
case ${1-} in
--version | -V | [!-]*) exec kv "$@" ;;
*) exec kv node "$@" ;;
esac
