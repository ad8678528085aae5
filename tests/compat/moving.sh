#!/usr/bin/env bash
# Stands in for `dta` in open-login.sh. Before the first verifier starts, it moves the fixture's login through each of $MOVES:
# a URL of PostgreSQL, or `sqlite`. So every check of that script holds after the moves.
set -efuo pipefail
if [ "$1" = verifier ]; then
  # The script's checks of backups put a login.db in place by hand.
  sed -i '/^database\./d' login/verifier.toml
  if [ ! -e moved ]; then
    touch moved
    # Other sockets, so that the script waits for the real start.
    sed 's/\.sock/-moving.sock/' login/verifier.toml >login/moving.toml
    for place in $MOVES; do
      "$PROGRAM" verifier --config login/moving.toml &
      until "$PROGRAM" backup --config login/moving.toml --out move.db >/dev/null 2>&1; do kill -0 $!; sleep 0.05; done
      kill $!; wait $!
      for file in login/moving.toml login/verifier.toml; do
        sed -i '/^database\./d' $file
        [ "$place" = sqlite ] || sed -i "1i database.url = '$place'" $file
      done
      "$PROGRAM" restore move.db --config login/moving.toml >&2
      rm move.db
    done
  fi
fi
exec "$PROGRAM" "$@"
