#!/bin/sh
# Builds unoptimised programs for arm64 on an x86-64 machine, in .build-arm64/programs. They are for tests and never shipped.
# The toolchains of swift.org have the runtime of one architecture only, so compiler and libraries come from Debian sid. Needs root.
set -eu
cd "$(dirname "$0")/.."
work=$PWD/.build-arm64
compiler=$work/compiler
system=$work/system
runtime=usr/libexec/swift/lib/swift_static
uri=$(apt-get indextargets --format '$(REPO_URI) $(ORIGIN)' 'Created-By: Packages' | awk '$2 == "Debian" && $1 !~ /security/ { print $1; exit }')

# Installs Debian sid in a folder, which gets its name only when it is complete. A mirror may hold a dated snapshot of sid.
bootstrap() {
    folder=$1
    shift
    [ ! -d "$folder" ] || return 0
    rm -rf "$folder.new"
    unshare --mount mmdebstrap --quiet --aptopt='Acquire::Check-Valid-Until "false"' "$@" sid "$folder.new" \
        "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $uri sid main"
    mv "$folder.new" "$folder"
}

mkdir -p "$work/programs"
bootstrap "$compiler" --variant=apt --include=swiftlang,swiftlang-dev,g++,git,pkgconf
bootstrap "$system" --variant=extract --architectures=arm64 \
    --include="swiftlang-dev,libswiftlang,libc6-dev,libstdc++-15-dev,$(awk '$1 == "build" && $2 ~ /-dev$/ { print $2 }' dev/system-packages.txt | paste -sd,)"
# clang takes the newest GCC that it finds, also one without C++ headers.
for folder in "$system"/usr/lib/gcc/aarch64-linux-gnu/*; do [ -e "$folder/libstdc++.a" ] || rm -r "$folder"; done
ln -sfn usr/lib "$system/lib"
ln -sfn "../../$runtime" "$system/usr/lib/swift_static"

# Debian's compiler checks itself, unlike a released one. The last flags turn off those checks that have a switch.
# Swift 6.2 also refuses to pass an `inout sending` parameter on, so regions are left to the usual build to check.
cat >"$work/destination.json" <<END
{
  "version": 1, "target": "aarch64-unknown-linux-gnu", "sdk": "/arm64", "toolchain-bin-dir": "/usr/libexec/swift/bin",
  "extra-cc-flags": ["-fPIC"], "extra-cpp-flags": [],
  "extra-swiftc-flags": [
    "-sdk", "/arm64", "-resource-dir", "/arm64/$runtime", "-use-ld=lld",
    "-Xfrontend", "-sil-verify-none", "-Xllvm", "-assert-continue", "-Xllvm", "-sil-disable-pass=send-non-sendable"
  ]
}
END

# Runs a command in the compiler's root. SwiftPM links the runtime that lies beside the compiler, so arm64's takes its place.
inside() {
    compiler=$compiler system=$system runtime=$runtime unshare --mount sh -euc '
        mkdir -p "$compiler$PWD" "$compiler/arm64"
        mount --bind . "$compiler$PWD"
        mount --bind "$system" "$compiler/arm64"
        mount --bind "$system/$runtime" "$compiler/$runtime"
        mount -t proc proc "$compiler/proc"
        exec chroot "$compiler" env -i -C "$PWD" HOME=/root PATH=/usr/libexec/swift/bin:/usr/bin "$@"' sh "$@"
}

# BoringSSL's several hundred files would spend half of their time on these headers.
if [ ! -e "$work/standard.pch" ]; then
    printf '#include <%s>\n' algorithm array atomic memory optional string_view variant >"$work/standard.hpp"
    inside clang -target aarch64-unknown-linux-gnu --sysroot /arm64 -fPIC -fblocks -std=gnu++17 -fpch-instantiate-templates \
        "$work/standard.hpp" -o "$work/standard.pch"
fi
# This machine fetches the packages, because only it has the settings of git and of the network.
${SWIFT:-swift} package --scratch-path "$work/swift" resolve
# The configuration `release` compiles whole modules, which is quickest.
inside swift build --product etcd-programs --scratch-path "$work/swift" --destination "$work/destination.json" --skip-update \
    --static-swift-stdlib -c release -debug-info-format none -Xswiftc -Onone -Xcc -O0 \
    -Xcxx -include-pch -Xcxx "$work/standard.pch" -Xcxx -Xclang -Xcxx -std=gnu++17
for name in etcd etcdctl etcdutl; do ln -f "$work/swift/release/etcd-programs" "$work/programs/$name"; done
