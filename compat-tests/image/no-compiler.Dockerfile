# A stand-in for Rust's image that compiles nothing. The first stage of the real Dockerfile runs its scripts in it, and gets the binary
# of the image `sordini`.
FROM sordini
USER root
WORKDIR /usr/local/bin
RUN stub() { printf '#!/bin/sh\n%s\n' "$2" >"$1" && chmod +x "$1"; } \
 && stub apt-get true \
 && stub cargo 'test -n "${SORDINI_VERSION-unset}"' \
 && stub "$(uname -m)-linux-gnu-gcc" true \
 && stub "$(uname -m)-linux-gnu-strip" 'cp /usr/local/bin/sordini "$2"' \
 && stub python3 'touch /NOTICES'
