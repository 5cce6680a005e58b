# shellcheck shell=bash disable=SC2154
# Three members on loopback for the scripts in the folders beside this file, which source it.
#
# The caller sets `program` (driftless or etcd), `dir` (an existing folder), `port` (the first of 30) and
# `tls` (yes or no). With TLS, clients and members need certificates. It can add to `member_options`.

member_options=()
members=(0 1 2)
member_pids=()

client_url() { printf '%s://127.0.0.1:%d' "$scheme" $((port + 10 * $1)); }
peer_url() { printf '%s://127.0.0.1:%d' "$scheme" $((port + 10 * $1 + 1)); }

# endpoints: the client URLs, separated by commas.
endpoints() {
    local urls=() member
    for member in "${members[@]}"; do urls+=("$(client_url "$member")"); done
    (IFS=, && echo "${urls[*]}")
}

# create_certificate NAME CA EXTENSION...: signed by CA, or a new CA if CA is empty.
create_certificate() {
    local name=$1 ca=$2 options=() extension
    shift 2
    if [[ $ca ]]; then options=(-CA "$certificates/$ca.crt" -CAkey "$certificates/$ca.key"); fi
    for extension in "$@"; do options+=(-addext "$extension"); done
    openssl req -x509 -config <(printf '[req]\ndistinguished_name = name\n[name]\n') -subj "/CN=$name" \
        -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 "${options[@]}" \
        -keyout "$certificates/$name.key" -out "$certificates/$name.crt" 2>"$certificates/openssl.log" || {
        cat "$certificates/openssl.log"
        return 1
    }
}

# start_members: returns when a leader serves all of them.
start_members() {
    scheme=http
    tls_options=() curl_options=()
    if [[ $tls == yes ]]; then
        scheme=https
        certificates=$dir/certificates
        mkdir -p "$certificates"
        local address=subjectAltName=IP:127.0.0.1 ca
        # Another CA for the members, because every certificate of their CA can take part in consensus.
        for ca in ca peer-ca; do
            create_certificate $ca '' basicConstraints=critical,CA:TRUE keyUsage=critical,keyCertSign,cRLSign
        done
        # etcd's JSON gateway uses the server's certificate as a client.
        create_certificate server ca "$address" extendedKeyUsage=serverAuth,clientAuth
        create_certificate client ca extendedKeyUsage=clientAuth
        create_certificate peer peer-ca "$address" extendedKeyUsage=serverAuth,clientAuth
        tls_options=(--cert-file "$certificates/server.crt" --key-file "$certificates/server.key"
            --trusted-ca-file "$certificates/ca.crt" --client-cert-auth
            --peer-cert-file "$certificates/peer.crt" --peer-key-file "$certificates/peer.key"
            --peer-trusted-ca-file "$certificates/peer-ca.crt" --peer-client-cert-auth)
        curl_options=(--cacert "$certificates/ca.crt" --cert "$certificates/client.crt" --key "$certificates/client.key")
    fi
    local member
    for member in "${members[@]}"; do start_member "$member"; done
    for member in "${members[@]}"; do await 30 "member $member serves" request "$member" /health; done
}

start_member() {
    local serve=() initial=() member
    if [[ $(basename "$program") == driftless* ]]; then serve=(serve); fi
    for member in "${members[@]}"; do initial+=("m$member=$(peer_url "$member")"); done
    "$program" "${serve[@]}" --name "m$1" --data-dir "$dir/m$1" \
        --listen-client-urls "$(client_url "$1")" --advertise-client-urls "$(client_url "$1")" \
        --listen-peer-urls "$(peer_url "$1")" --initial-advertise-peer-urls "$(peer_url "$1")" \
        --initial-cluster "$(IFS=, && echo "${initial[*]}")" \
        "${member_options[@]}" "${tls_options[@]}" >>"$dir/m$1.log" 2>&1 &
    member_pids[$1]=$!
}

# stop_member MEMBER SIGNAL: returns when the process has ended.
stop_member() {
    kill "-$2" "${member_pids[$1]}"
    wait "${member_pids[$1]}" 2>/dev/null || true
}

# request MEMBER PATH [JSON]
request() {
    local body=()
    if [[ ${3-} ]]; then body=(--data "$3"); fi
    curl --silent --fail --noproxy '*' --max-time 2 "${curl_options[@]}" "${body[@]}" "$(client_url "$1")$2"
}

# leader: prints the member that leads, and waits until there is one.
leader() {
    local member status
    for ((tries = 0; tries < 300; tries++)); do
        for member in "${members[@]}"; do
            status=$(request "$member" /v3/maintenance/status '{}') || continue
            if [[ $status =~ \"member_id\":\"([0-9]+)\".*\"leader\":\"([0-9]+)\" &&
                ${BASH_REMATCH[1]} == "${BASH_REMATCH[2]}" ]]; then
                echo "$member"
                return
            fi
        done
        sleep 0.1
    done
    echo "no member leads" >&2
    return 1
}

# await SECONDS WHAT COMMAND...: repeats the command until it succeeds.
await() {
    local end=$((SECONDS + $1)) what=$2
    shift 2
    until "$@" >/dev/null 2>&1; do
        if ((SECONDS >= end)); then
            echo "FAILED: not within the expected time: $what"
            return 1
        fi
        sleep 0.1
    done
}

kill_members() {
    local pid
    for pid in "${member_pids[@]}"; do kill -KILL "$pid" 2>/dev/null || true; done
}
