#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Builds the product with the newest compiler and libraries of conda-forge in build/newest, and runs a smoke test.
#
#   run.sh [STEP...]      the steps are install, resolver, configure, build and smoke; the default is all five
#
# conda-forge's gRPC and libcurl hold OpenSSL at an older version. So the newest OpenSSL has an environment of its own, and
# a second build compiles the users of OpenSSL with it, except transport-grpc.
set -euo pipefail
cd "$(dirname "$0")/../.."

work=$PWD/build/newest
libraries=$work/libraries
openssl=$work/openssl
packages=(gcc_linux-64 gxx_linux-64 cmake ninja pkg-config libabseil libprotobuf libgrpc rocksdb lmdb openssl tomlplusplus
  cli11 nlohmann_json zlib libxcrypt c-ares yaml expat zstd libcurl libnghttp2 libevent gtest gmock)
openssl_users=(api-etcd auth-mtls auth-oidc auth-password backup encryption flight-recorder traces-otlp transport-tcp webhook
  keyway-etcd keywayctl)

run_install() {
  if ! command -v micromamba >/dev/null; then
    echo "micromamba is not on the PATH. Install it, and run this again." >&2
    exit 1
  fi
  micromamba create -y -q -p "$libraries" -c conda-forge "${packages[@]}"
  micromamba create -y -q -p "$openssl" -c conda-forge openssl
  micromamba list -p "$libraries" | grep -E '^ *(gxx_linux-64|cmake|lib(abseil|protobuf|grpc)|rocksdb|lmdb|openssl) '
  micromamba list -p "$openssl" | grep -E '^ *openssl '
}

# configure_build FOLDER OPENSSL_PREFIX: the build is unoptimized, which is quicker, and finds no library of the system.
configure_build() {
  local compiler=$libraries/bin/x86_64-conda-linux-gnu
  CC=$compiler-gcc CXX=$compiler-g++ LDFLAGS="-Wl,-rpath,$2/lib:$libraries/lib" \
    PKG_CONFIG_LIBDIR=$libraries/lib/pkgconfig PATH=$libraries/bin:$PATH \
    cmake -S . -B "$1" -G Ninja --log-level=NOTICE -DCMAKE_BUILD_TYPE=None -DCMAKE_CXX_FLAGS="-O0 -DNDEBUG -I$2/include" \
    -DCMAKE_PREFIX_PATH="$libraries" -DOPENSSL_ROOT_DIR="$2" -DCMAKE_FIND_USE_CMAKE_SYSTEM_PATH=OFF \
    -DKEYWAY_TESTS=OFF -DKEYWAY_REQUIRE_ALL=ON >/dev/null
}

run_configure() {
  configure_build "$work/build-all" "$libraries"
  configure_build "$work/build-openssl" "$openssl"
}

run_build() {
  "$libraries/bin/ninja" -C "$work/build-all" -k 0 -j "${JOBS:-$(nproc)}" product
  "$libraries/bin/ninja" -C "$work/build-openssl" -k 0 -j "${JOBS:-$(nproc)}" "${openssl_users[@]}"
}

# The server and the other plugins do not use OpenSSL, so the second build takes them from the first.
complete_openssl_build() {
  local file
  cp "$work/build-all/bin/keywayd" "$work/build-openssl/bin"
  for file in "$work"/build-all/lib/keyway/plugins/*.so; do
    if [[ " ${openssl_users[*]} transport-grpc " != *" $(basename "$file" .so) "* ]]; then
      cp "$file" "$work/build-openssl/lib/keyway/plugins"
    fi
  done
}

# The resolver is a set of headers, so its tests need no build of the product.
run_resolver() {
  "$libraries/bin/x86_64-conda-linux-gnu-g++" -std=c++20 -DCARES_NO_DEPRECATED -Isdk/cpp -isystem "$libraries/include" \
    sdk/cpp/resolve_test.cc -L"$libraries/lib" -Wl,-rpath,"$libraries/lib" -lcares -lgtest -lgtest_main -pthread \
    -o "$work/resolve_test"
  "$work/resolve_test" --gtest_brief=1
}

run_smoke() {
  complete_openssl_build
  KEYWAY_BUILD=$work/build-all build/venv/bin/pytest -q tests/newest_libraries
  KEYWAY_BUILD=$work/build-openssl build/venv/bin/pytest -q tests/newest_libraries -k 'not grpc'
}

[[ $# -gt 0 ]] || set -- install resolver configure build smoke
for step; do
  case $step in
    install | resolver | configure | build | smoke) "run_$step" ;;
    *)
      echo "unknown step '$step': expected install, resolver, configure, build or smoke" >&2
      exit 2
      ;;
  esac
done
