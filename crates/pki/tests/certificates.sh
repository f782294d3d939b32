# Creates certificates in the current folder as operators do with OpenSSL: NAME.pem and NAME.key.
set -e
KEY="-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"

self_signed() {
    openssl req -x509 $KEY -keyout "$1.key" -out "$1.pem" -subj "/CN=$2" -days 2 -addext subjectAltName=IP:127.0.0.1
}

# issue NAME ISSUER [EXTENSIONS]: without extensions, OpenSSL 3.0 writes X.509 version 1.
issue() {
    openssl req -new $KEY -keyout "$1.key" -out request -subj "/CN=$1"
    printf "$3" >extensions
    signer="-CA $2.pem -CAkey $2.key"
    [ "$1" != "$2" ] || signer="-signkey $1.key"
    openssl x509 -req -in request $signer -out "$1.pem" -days 1 ${3:+-extfile extensions}
}

self_signed root root
self_signed impostor root
issue old root
issue forged impostor
issue below-old old
issue old-root old-root
issue below-old-root old-root
issue server root 'basicConstraints=CA:FALSE\nextendedKeyUsage=serverAuth\nsubjectAltName=IP:127.0.0.1'
issue plain root 'basicConstraints=CA:FALSE'
issue below-plain plain
issue ordinary-below-plain plain 'basicConstraints=CA:FALSE'
issue middle root 'basicConstraints=CA:TRUE,pathlen:0'
issue below-middle middle
issue deep middle 'basicConstraints=CA:TRUE'
issue below-deep deep
issue client client 'extendedKeyUsage=clientAuth'
issue below-client client 'extendedKeyUsage=clientAuth'
issue for-servers root 'basicConstraints=CA:TRUE\nextendedKeyUsage=serverAuth'
issue constrained root 'basicConstraints=CA:TRUE\nnameConstraints=permitted;DNS:example.org'
issue below-constrained constrained 'basicConstraints=CA:TRUE\nsubjectAltName=DNS:example.com'

# A revocation list of version 1.
printf '[ca]\ndefault_ca=it\n[it]\ndatabase=index\ndefault_md=sha256\ncertificate=root.pem\nprivate_key=root.key\n' >config
touch index
for name in old plain middle; do openssl ca -config config -revoke "$name.pem"; done
openssl ca -config config -gencrl -crldays 1 -out revoked.pem
