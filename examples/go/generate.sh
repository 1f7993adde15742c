#!/bin/sh
# Generates the package rostrav1 in the current module, with the plugin versions in go.mod. Needs rostra and protoc.
set -eu
module=$(go list -m)
scratch=$(mktemp -d)
trap 'rm -r "$scratch"' EXIT

GOBIN=$scratch go install tool
files=$(rostra proto "$scratch")

# The files declare the import path rostra/v1. An M option moves each one into this module.
options=module=$module
for file in $files; do
  options=$options,M${file#"$scratch"/}=$module/rostrav1
done
PATH=$scratch:$PATH protoc -I "$scratch" --go_out="$options:." --go-grpc_out="$options:." $files
