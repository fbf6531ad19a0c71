# Repeats a command for up to five minutes, because the nodes may still be starting.
retry() {
    local deadline=$((SECONDS + 300))
    until "$@"; do
        ((SECONDS < deadline)) || return 1
        sleep 2
    done
}

# `grow_topic NAME N` adds partitions until the topic has N.  It fails if the topic has more.
grow_topic() {
    local count
    count=$(odradek partition list --output=json -- "$1" | wc -l) || return
    ((count == $2)) || odradek topic alter --partitions="$2" -- "$1"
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
