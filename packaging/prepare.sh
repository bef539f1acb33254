#!/bin/sh
# npm runs this script on many occasions. It writes dist/bundle when npm is about to pack orch: for
# `npm pack`, and for an installation from a git URL. A checkout runs from source and needs no bundle.
# Decision 0062 describes the bugs of npm that this script avoids.
set -eu

# npm starts a second npm to install the libraries of a git clone, and calls this script again later.
[ -z "${_PACOTE_NO_PREPARE_:-}" ] || exit 0

occasion=${npm_command:-}
case $PWD in */_cacache/tmp/git-clone*) occasion=clone ;; esac

# The second npm inherits --global. So it installs no libraries, and it replaces the folder that
# orch is about to be unpacked into by a link to this clone, which npm deletes afterwards.
target=${npm_config_global_prefix:-}/lib/node_modules/orch
if [ "$occasion" = clone ] && [ -L "$target" ] && [ "$target" -ef . ]; then
  rm "$target"
  mkdir "$target"
fi

case $occasion in
  clone | pack | publish) is_packing=true ;;
  *) is_packing=false ;;
esac
if $is_packing && [ ! -d node_modules/rolldown ]; then
  npm ci --global=false --location=project --prefix . --include=dev --include=optional \
    --ignore-scripts --no-audit --no-dry-run --prefer-offline >&2
fi

# npm 10 removes this link when it leaves out the Node.js of the other architecture.
for node in node_modules/node-linux-*/bin/node; do
  [ ! -x "$node" ] || { mkdir -p node_modules/.bin && ln -sf "../${node#*/}" node_modules/.bin/node; }
done

$is_packing || exit 0
# npm installs orch's own Node.js only on Linux. Other systems use the user's.
node=node_modules/.bin/node
[ -x $node ] || node=node
case $($node --version) in
  v2[0-5].* | v1?.*)
    echo "Error: Packing orch needs Node.js 26 or newer, but this is $($node --version)" >&2
    echo "Hint: Install it, put it on PATH, and run this command again." >&2
    exit 1
    ;;
esac
exec $node packaging/bundle.ts
