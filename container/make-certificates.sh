#!/bin/sh
# Certificates to try a cluster with: one authority for clients and one for peers, and for each member a folder with its own
# certificates and a client's. It needs only openssl. `etcdutl cert` makes the same files, and can continue in the same folder.
#   make-certificates.sh FOLDER MEMBER...
# Run it as root to hand the folders to the image's user 65532; for production use the authority that you have.
set -eu
[ $# -ge 2 ] || { echo "usage: $0 FOLDER MEMBER..." >&2; exit 2; }
folder=$1
shift
umask 077
mkdir -p "$folder/authority"
days=365

# make_authority FILE SUBJECT
make_authority() {
    [ -f "$folder/authority/$1.key" ] || openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days "$days" \
        -subj "/CN=$2" -addext "keyUsage=critical,keyCertSign,cRLSign" -keyout "$folder/authority/$1.key" \
        -out "$folder/authority/$1.crt" 2>/dev/null
}

# issue AUTHORITY FILE SUBJECT EXTENSION
issue() {
    openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "/CN=$3" -keyout "$2.key" -out "$2.csr" 2>/dev/null
    printf '%s\n' "$4" >"$2.ext"
    openssl x509 -req -in "$2.csr" -CA "$folder/authority/$1.crt" -CAkey "$folder/authority/$1.key" -days "$days" \
        -extfile "$2.ext" -out "$2.crt" 2>/dev/null
    rm "$2.csr" "$2.ext"
}

make_authority ca etcd
make_authority peer-ca etcd-peers
for member in "$@"; do
    mkdir -p "$folder/$member"
    cp "$folder/authority/ca.crt" "$folder/authority/peer-ca.crt" "$folder/$member"
    extensions="subjectAltName=DNS:$member,DNS:localhost,IP:127.0.0.1
extendedKeyUsage=serverAuth,clientAuth"
    issue ca "$folder/$member/server" "$member" "$extensions"
    issue peer-ca "$folder/$member/peer" "$member" "$extensions"
    issue ca "$folder/$member/client" client "extendedKeyUsage=clientAuth"
    if [ "$(id -u)" = 0 ]; then
        chown -R 65532:65532 "$folder/$member"
    fi
done
