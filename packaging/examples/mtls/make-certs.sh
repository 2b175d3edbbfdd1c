#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Creates the CAs, certificates and CRLs of a Keyway cluster. Run it with --help.
set -eu
umask 077
fail() { echo "make-certs.sh: $*" >&2; exit 1; }

usage() {
  cat <<'USAGE'
Create the CAs, certificates and revocation lists (CRLs) of a Keyway cluster.

Usage:
  make-certs.sh init [DIRECTORY]
      Create the two CAs and their CRLs, and nothing else.
  make-certs.sh node [--replace] NAME HOST[,HOST...] [DIRECTORY]
      Issue node-NAME.pem for a member. List every host name or IP address of its peer and client URLs.
      --replace overwrites an existing certificate, for example to change its hosts.
  make-certs.sh client NAME [DIRECTORY]
      Issue client-NAME.pem for the user NAME.
  make-certs.sh renew FILE [DIRECTORY]
      Replace a certificate and its key. The names stay the same.
  make-certs.sh revoke FILE [DIRECTORY]
      Revoke a certificate and write a new crl.pem or clients-crl.pem.
  make-certs.sh lists [DIRECTORY]
      Write both CRLs again. A CRL is valid for 30 days.
  make-certs.sh [DIRECTORY]
      Create all files for the example on one machine: the CAs, the nodes a, b and c for 127.0.0.1, and the client root.

DIRECTORY is ./certs by default. The script prints the path of each certificate or CRL that it writes.
  ca.pem, crl.pem                  The members' CA and its CRL. Clients verify servers against ca.pem.
  clients-ca.pem, clients-crl.pem  The clients' CA and its CRL. Its certificates are refused on the peer port.

Certificates are valid for 365 days. Do not copy ca-key.pem or clients-ca-key.pem to the members.
The manual: /usr/share/doc/keyway/operate/tls.md
USAGE
}

action=all
replaces=
for argument in "$@"; do
  shift
  case $argument in
    -h | --help) usage; exit ;;
    --replace) replaces=yes ;;
    -*) fail "unknown option $argument; see make-certs.sh --help" ;;
    *) set -- "$@" "$argument" ;;
  esac
done
case "${1:-}" in
  help) usage; exit ;;
  init | client | node | renew | revoke | lists) action=$1; shift ;;
esac
[ -z "$replaces" ] || [ "$action" = node ] || fail "--replace works only with the command node"
case $action in
  all | lists)
    # Neither a mistyped verb nor the certificate that was to be revoked makes authorities of its own.
    [ $# -le 1 ] || fail "unknown command \"$1\"; use init, node, client, renew, revoke or lists"
    directory=${1:-certs}
    case $directory in
      certs | */*) ;;
      *) [ -d "$directory" ] || fail "unknown command \"$1\"; see --help, or write ./$1 to create that directory" ;;
    esac
    ;;
  init) directory=${1:-certs} ;;
  client)
    [ $# -eq 1 ] || [ $# -eq 2 ] || fail "usage: make-certs.sh client NAME [DIRECTORY]"
    name=$1 directory=${2:-certs}
    ;;
  node)
    [ $# -eq 2 ] || [ $# -eq 3 ] || fail "usage: make-certs.sh node [--replace] NAME HOST[,HOST...] [DIRECTORY]"
    name=$1 hosts=$2 directory=${3:-certs}
    case $hosts in
      '' | *[!A-Za-z0-9.:,*_-]*) fail "\"$hosts\" is not a list of host names or IP addresses separated by commas" ;;
    esac
    # A second host in the place of DIRECTORY would silently get CAs of its own.
    case $directory in
      certs | */*) ;;
      *) [ -d "$directory" ] || fail "no directory \"$directory\"; separate hosts by commas, or write ./$directory" ;;
    esac
    ;;
  renew | revoke)
    [ $# -ge 1 ] || fail "usage: make-certs.sh $action FILE [DIRECTORY]"
    file=$1
    # The path that was printed, or a name within the directory.
    if [ -e "$file" ]; then directory=${2:-$(dirname "$file")}; else directory=${2:-certs}; fi
    [ -e "$file" ] || file=$directory/$file
    [ -e "$file" ] || fail "neither $1 nor $file exists"
    file=$(cd "$(dirname "$file")" && pwd)/$(basename "$file")
    [ -e "$directory/ca.pem" ] || fail "$directory contains no CA; give the CA's directory after $1"
    ;;
esac
# The name becomes part of a file name and of an OpenSSL subject.
case ${name-none} in
  '' | */* | *\\* | *+*) fail "the name \"$name\" is empty or contains /, \\ or +" ;;
esac
mkdir -p "$directory"
cd "$directory"
[ ! -e index.txt ] || fail "$directory was created by an older make-certs.sh, whose client certificates are" \
  "accepted on the peer port too; use a new directory"

# authority FILES NAME: FILES.pem and FILES-key.pem, with a list of what it has revoked.
authority() {
  [ -e "$1.pem" ] && return
  mkdir -p "$1"
  cat > "$1/openssl.cnf" <<CONFIG
[ca]
default_ca = this
[this]
database = $1/index.txt
serial = $1/serial
crlnumber = $1/crlnumber
new_certs_dir = $1
certificate = $1.pem
private_key = $1-key.pem
default_md = sha256
default_days = 365
default_crl_days = 30
crl_extensions = lists
policy = any
unique_subject = no
[any]
commonName = optional
[lists]
# The key identifier distinguishes this CRL from that of an older CA with the same name.
authorityKeyIdentifier = keyid:always
CONFIG
  : > "$1/index.txt"
  echo 1000 > "$1/serial"
  echo 01 > "$1/crlnumber"
  new_key "$1-key.pem"
  openssl req -x509 -new -key "$1-key.pem" -subj "/CN=$2 $(date +%Y-%m-%d)" -days 3650 \
    -addext "keyUsage=critical,keyCertSign,cRLSign" -out "$1.pem"
  echo "$directory/$1.pem"
  list "$1"
}

new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1" 2> /dev/null; }

# list AUTHORITY: ca.pem has crl.pem, clients-ca.pem has clients-crl.pem.
list() {
  openssl ca -config "$1/openssl.cnf" -gencrl -out list.new 2> /dev/null || fail "openssl cannot write the CRL of $1.pem"
  mv list.new "${1%ca}crl.pem"
  echo "$directory/${1%ca}crl.pem"
}

# issue AUTHORITY STEM CN USAGE NAMES: STEM.pem and STEM-key.pem.
kept=
issue() {
  if [ -e "$2.pem" ]; then
    kept="$kept $directory/$2.pem"
    return
  fi
  new_key "$2-key.pem"
  openssl req -new -utf8 -key "$2-key.pem" -subj "/CN=$3" -out "$2.csr"
  {
    echo "basicConstraints = CA:FALSE"
    echo "extendedKeyUsage = $4"
    [ -z "$5" ] || echo "subjectAltName = $5"
  } > "$2.ext"
  openssl ca -batch -notext -config "$1/openssl.cnf" -in "$2.csr" -out "$2.pem" -extfile "$2.ext" 2> /dev/null ||
    fail "openssl cannot sign $2.pem with $1.pem; check the name and the hosts"
  rm "$2.csr" "$2.ext"
  echo "$directory/$2.pem"
}
issue_node() { issue ca "node-$1" "$1" "serverAuth, clientAuth" "$2"; }
issue_client() { issue clients-ca "client-$1" "$1" clientAuth ""; }

# renew AUTHORITY STEM [NAMES]: with a new key. Both are complete before they get their names, which a node may watch.
renew() {
  usage=clientAuth
  [ "$1" != ca ] || usage="serverAuth, clientAuth"
  name=$(openssl x509 -in "$2.pem" -noout -subject -nameopt multiline,utf8,-esc_msb | sed -n 's/^ *commonName *= //p')
  names=$(openssl x509 -in "$2.pem" -noout -ext subjectAltName 2> /dev/null | sed -n '2{s/^ *//; s/IP Address:/IP:/g; p;}')
  names=${3:-$names}
  rm -f "$2.new.pem"
  issue "$1" "$2.new" "$name" "$usage" "$names" > /dev/null
  mv "$2.new-key.pem" "$2-key.pem"
  mv "$2.new.pem" "$2.pem"
  echo "$directory/$2.pem"
}

names_of() {
  echo "$1" | tr , '\n' | while read -r host; do
    case "$host" in
      '') ;;
      *:*) echo "IP:$host" ;;
      *[!0-9.]*) echo "DNS:${host%.}" ;;
      *) echo "IP:$host" ;;
    esac
  done | paste -s -d , -
}

is_signed_by() { openssl verify -partial_chain -no_check_time -CAfile "$1.pem" "$2" > /dev/null 2>&1; }

authority ca "keyway members"
authority clients-ca "keyway clients"

case $action in
  all)
    # A member's certificate must be for the host of its URL in [cluster.members]. Here all have the same one, so
    # each can pass as another. For machines of their own: make-certs.sh node NAME HOST.
    for node in a b c; do issue_node "$node" "IP:127.0.0.1, DNS:localhost"; done
    issue_client root
    ;;
  client) issue_client "$name" ;;
  init) ;;
  node)
    if [ -n "$replaces" ] && [ -e "node-$name.pem" ]; then
      renew ca "node-$name" "$(names_of "$hosts")"
    else
      issue_node "$name" "$(names_of "$hosts")"
    fi
    ;;
  lists) for signer in ca clients-ca; do list "$signer"; done ;;
  renew)
    stem=$(basename "$file" .pem)
    [ "$file" = "$PWD/$stem.pem" ] || fail "$file is not in $directory, the directory of its CA"
    for signer in ca clients-ca; do
      is_signed_by "$signer" "$file" || continue
      renew "$signer" "$stem"
      exit
    done
    fail "$file was not issued by a CA in $directory"
    ;;
  revoke)
    for signer in ca clients-ca; do
      is_signed_by "$signer" "$file" || continue
      said=$(openssl ca -config "$signer/openssl.cnf" -revoke "$file" 2>&1) ||
        fail "$file: $(echo "$said" | tail -n 1)"
      list "$signer"
      exit
    done
    fail "$file was not issued by a CA in $directory"
    ;;
esac
[ -z "$kept" ] || fail "these certificates exist and were not renewed:$kept. To keep the names, run" \
  "make-certs.sh renew FILE. To change the hosts of a node, run make-certs.sh node --replace NAME HOST."
