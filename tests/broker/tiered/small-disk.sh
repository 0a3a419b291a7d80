#!/bin/sh
# Runs $PROGRAM with a full file system of its own at $MOUNT. The file `filler` fills it, and $MOUNT.pid gets the process id.
# Only that process sees the file system, which needs no privileges.
set -eu

if [ -z "${IS_UNSHARED:-}" ]; then
    IS_UNSHARED=1 exec unshare --user --map-root-user --mount "$0" "$@"
fi
mkdir -p "$MOUNT"
mount --no-mtab -t tmpfs -o size=48m tmpfs "$MOUNT"
cat /dev/zero >"$MOUNT/filler" || true
echo $$ >"$MOUNT.pid"
exec "$PROGRAM" "$@"
