# shellcheck shell=bash
# Sourced by the packaging scripts. Sets VERSION, COMMIT and SOURCE_DATE_EPOCH unless the caller has
# set them, and pins everything in the environment that could change an artifact.
export LC_ALL=C TZ=UTC
unset CDPATH GZIP TAR_OPTIONS
umask 022
packaging=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
repo=$(dirname "$packaging")

die() { echo "${0##*/}: $*" >&2; exit 1; }
usage() { sed -n '2,/^[^#]/s/^# //p' "$0" >&2; exit 2; }

release_go() {
  CGO_ENABLED=0 GOFLAGS=-mod=readonly GOWORK=off GOAMD64=v1 GOARM64=v8.0 \
    "${GO:-go}" -C "$repo" "$@"
}

# source_version prints the version in the source, without its v. In a clone, a development version
# also gets the commit's time, so that dpkg sorts such builds in order.
source_version() (
  cd "$repo" || exit
  version=$(sed -n 's/^var version = "v\(.*\)"$/\1/p' cmd/broker/version.go)
  if [ -e .git ]; then
    [[ $version != *-dev ]] ||
      version+=+git$(git log -1 --format=%cd --date=format-local:%Y%m%d%H%M%S).${COMMIT:0:7}
    [ -z "$(git status --porcelain --untracked-files=no)" ] || version+=+dirty
  fi
  echo "$version"
)

if [ -e "$repo/.git" ]; then
  COMMIT=${COMMIT:-$(git -C "$repo" rev-parse HEAD | cut -c1-12)}
  SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$repo" log -1 --format=%ct)}
fi
VERSION=${VERSION:-$(source_version)}
export VERSION=${VERSION#v} COMMIT=${COMMIT:-} SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-946684800}
