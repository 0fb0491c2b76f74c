# shellcheck shell=bash
# Sourced by the packaging scripts. Sets VERSION, COMMIT and SOURCE_DATE_EPOCH from git unless the
# caller has set them, and pins everything in the environment that could change an artifact.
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

# git_version prints X.Y.Z at the tag vX.Y.Z, and otherwise a version that dpkg sorts between the
# last tag and the next.
git_version() (
  cd "$repo" || exit
  if ! version=$(git describe --tags --match 'v[0-9]*' --exact-match 2>/dev/null); then
    version=$(git describe --tags --match 'v[0-9]*' --abbrev=0 2>/dev/null) || version=0.0.0
    version+=+git$(git log -1 --format=%cd --date=format-local:%Y%m%d%H%M%S).${COMMIT:0:7}
  fi
  [ -z "$(git status --porcelain --untracked-files=no)" ] || version+=+dirty
  echo "${version#v}"
)

if [ -e "$repo/.git" ]; then
  COMMIT=${COMMIT:-$(git -C "$repo" rev-parse HEAD | cut -c1-12)}
  VERSION=${VERSION:-$(git_version)}
  SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$repo" log -1 --format=%ct)}
fi
export VERSION=${VERSION:-} COMMIT=${COMMIT:-} SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-946684800}
