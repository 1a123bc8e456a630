#!/bin/sh
# Makes the stores in fixtures/ with openssl 3 and keytool. Their keys protect nothing.
set -eu
out=$(cd "$(dirname "$0")/fixtures" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

self_signed() {
    name=$1
    shift
    openssl req -x509 -nodes -days 36500 -subj "/CN=$name" -keyout "$name.key" -out "$name.crt" "$@"
}
export_store() {
    name=$1
    shift
    openssl pkcs12 -export -iter 10 -passout pass:store-secret -out "$name" "$@"
}
encrypt() {
    name=$1
    shift
    openssl pkcs8 -topk8 -iter 10 -passout pass:key-secret -in leaf.key "$@" | cat - leaf.crt >"$name"
}

self_signed ca -newkey ec -pkeyopt ec_paramgen_curve:P-256
self_signed rsa -newkey rsa:2048
self_signed rsa1024 -newkey rsa:1024
self_signed pss -newkey rsa-pss
self_signed ed25519 -newkey ed25519
openssl req -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout leaf.key -out leaf.csr \
    -utf8 -subj '/C=CZ/ST=Praha/O=Acme, Inc./CN=Zoë/emailAddress=z@a.test'
openssl x509 -req -in leaf.csr -CA ca.crt -CAkey ca.key -days 36500 -out leaf.crt
openssl x509 -req -in leaf.csr -CA rsa.crt -CAkey rsa.key -days 36500 -sha1 -out sha1.crt
pss() {
    name=$1
    shift
    openssl x509 -req -in leaf.csr -CA rsa.crt -CAkey rsa.key -days 36500 \
        -sigopt rsa_padding_mode:pss "$@" | cat leaf.key - >"$name"
}
echo basicConstraints=CA:false >extensions
pss pss-longest.pem -sigopt rsa_pss_saltlen:max -extfile extensions
pss pss-v1.pem -sigopt rsa_pss_saltlen:20 -sha384

cp ca.crt ca.pem
cp pss.crt pss-ca.pem
openssl x509 -req -in leaf.csr -CA pss.crt -CAkey pss.key -days 36500 | cat leaf.key - >pss-key.pem
cat leaf.key leaf.crt >plain.pem
cat leaf.key sha1.crt >sha1.pem
cat rsa.key rsa.crt >rsa.pem
cat rsa1024.key rsa1024.crt >rsa1024.pem
openssl ec -in leaf.key | cat - leaf.crt >sec1.pem
encrypt pbes2-aes.pem
encrypt pbes2-3des.pem -v2 des3
encrypt pbe-sha1-3des.pem -v1 PBE-SHA1-3DES
export_store modern.p12 -inkey leaf.key -in leaf.crt -certfile ca.crt
export_store legacy.p12 -legacy -inkey leaf.key -in leaf.crt -certfile ca.crt
export_store ed25519.p12 -inkey ed25519.key -in ed25519.crt
export_store no-keys.p12 -nokeys -in ca.crt

export LC_ALL=C.UTF-8
keytool -genkeypair -keyalg EC -validity 36500 -dname CN=keytool -storetype JKS \
    -keystore keytool.jks -storepass store-secret -keypass klíč-secret
keytool -importcert -noprompt -file ca.crt -storetype JKS -keystore trust.jks -storepass store-secret
keytool -importcert -noprompt -file ca.crt -storetype PKCS12 -keystore trust.p12 \
    -storepass store-secret -J-Dkeystore.pkcs12.certPbeIterationCount=10 \
    -J-Dkeystore.pkcs12.macIterationCount=10
cp ./*.pem ./*.p12 ./*.jks "$out"
