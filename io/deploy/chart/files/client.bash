# Repeats a command for up to five minutes, because the nodes may still be starting.
retry() {
    local deadline=$((SECONDS + 300))
    until load_login && "$@"; do
        ((SECONDS < deadline)) || return 1
        sleep 2
    done
}

# Gives three replicas to the internal topics that were created while the cluster had one node.
replicate_internal_topics() {
    local topics topic
    topics=$(odradek topic list) || return
    for topic in $topics; do
        case $topic in
        __consumer_offsets | __odradek_apply) odradek topic alter "$topic" --replicas=3 || return ;;
        __transaction_state | __share_group_state)
            odradek topic alter "$topic" --replicas=3 --config=min.insync.replicas=2 || return
            ;;
        esac
    done
}

# Runs a function that ends with `exec`, and starts it anew when a password or the trusted authorities have changed.
restart_on_change() {
    local version server
    trap 'kill "$server" 2>/dev/null; wait "$server"; exit' TERM
    while true; do
        version=$(mounted_version)
        "$1" &
        server=$!
        while [[ $(mounted_version) == "$version" ]]; do
            kill -0 "$server" 2>/dev/null || { wait "$server"; exit; }
            sleep 2
        done
        echo "A mounted secret has changed: restarting the server."
        kill "$server"
        wait "$server" || true
    done
}

# Prints a line NAME:PASSWORD for each of these users.
logins_of() {
    local user password
    for user; do
        password=$(password_of "$user")
        printf '%s:%s\n' "$user" "$password"
    done
}

# Prints the admin's NAME:PASSWORD as a part of a URL, with each byte of the password escaped.
login_in_url() {
    printf %s: "$ODRADEK_SASL_USERNAME"
    printf %s "$ODRADEK_SASL_PASSWORD" | od -An -v -tx1 | tr -d '\n' | tr ' ' %
}
