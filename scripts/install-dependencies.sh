#!/bin/sh
# Runs before `npm start` and `npm test`. Installs node_modules if it is missing, incomplete or
# older than package-lock.json. This is a shell script, because orch's Node.js is one of the packages.
set -eu
cd "$(dirname "$0")/.."

# npm writes this file at the end of an installation.
stamp=node_modules/.package-lock.json
if [ -e $stamp ] && [ ! package-lock.json -nt $stamp ] &&
  [ -x node_modules/.bin/node ] && [ -x node_modules/.bin/vitest ]; then
  exit 0
fi
echo "Installing the packages of package-lock.json into node_modules (npm ci)."
exec npm ci --include=dev --no-audit
