# Sourced by every script that answers to `prepare`: get a tool, into the cache or by the system's packages.
# A failure's last line says what is missing.

: "${COMPAT_CACHE:=$HOME/.cache/sordini/compat}"
require=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../../scripts" && pwd)/require

need() { # need COMMAND PACKAGE...: install the packages if there is no such command
  local command=$1
  shift
  command -v "$command" >/dev/null || install_packages "$command" "$@"
}

require() { "$require" "$@"; } # require TOOLCHAIN...: those that Debian has only in older versions

install_packages() {
  local what=$1
  shift
  if ! { apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "$@"; } >&2; then
    echo "no $what: apt-get install $*"
    exit 1
  fi
}

discard() { # discard DIRECTORY MARKER: the marker goes first, so that a killed run leaves nothing that looks complete
  rm -f "$1/$2"
  rm -rf "$1"
}

maven_jars() { # maven_jars POM DIRECTORY: what the pom asks for, once per version of the pom
  cmp -s "$1" "$2/pom.xml" && return
  # Debian's versions suffice for the ZooKeeper of `make test`.
  need java default-jdk-headless
  need mvn maven
  discard "$2" pom.xml
  mvn -q -B -f "$1" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
    -DoutputDirectory="$2" -DincludeScope=runtime
  cp "$1" "$2/pom.xml"
}

python_packages() { # python_packages REQUIREMENTS DIRECTORY: a virtual environment, once per version of the list and of Python
  cmp -s "$1" "$2/requirements.txt" && PATH=$2/bin:$PATH require python 2>/dev/null && return
  require python
  discard "$2" requirements.txt
  python3 -m venv "$2"
  "$2/bin/pip" install -q -r "$1"
  cp "$1" "$2/requirements.txt"
}
