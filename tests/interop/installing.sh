# Functions for the scripts */install, which source this file.
# shellcheck shell=bash

# Runs the command, unless it has already filled the directory with these versions. Removes any other installation there first.
install_once() { # DIRECTORY VERSIONS COMMAND...
  [ "$(cat "$1/.versions" 2>/dev/null)" != "$2" ] || return 0
  rm -rf "$1"
  "${@:3}"
  echo "$2" >"$1/.versions"
}

# Prints the project's version of Python, without the patch number.
project_python() { cat "$(dirname "${BASH_SOURCE[0]}")/../../.python-version"; }

# Prints the exact version and the location of python3. Compiled modules and virtual environments depend on both.
python_build() { python3 -c 'import os, sys; print(sys.version.split()[0], os.path.realpath(sys.executable))'; }

# Creates a virtual environment with these packages.
make_venv() { # PYTHON DIRECTORY ARGUMENT...
  "$1" -m venv --without-pip "$2"
  python3 -m pip --python "$2/bin/python" install --quiet --disable-pip-version-check "${@:3}"
}

require_node() {
  node --eval 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' 2>/dev/null && command -v npm >/dev/null && return
  echo "install: needs Node.js 26 or later, with npm" >&2
  return 1
}

# Installs a package from npm, unless the directory has this version. NAME@npm:PACKAGE@VERSION installs it under another name.
install_from_npm() { # DIRECTORY NAME@VERSION
  require_node
  local name=${2%@*}
  grep -qsF "\"version\": \"${2##*@}\"" "$1/node_modules/${name%@npm:*}/package.json" ||
    npm install --silent --no-audit --no-fund --ignore-scripts --save-exact --prefix "$1" "$2"
}
