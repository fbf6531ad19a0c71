# Runs a node.  The arguments are its settings, which refer to the variables that differ from pod to pod.
export NODE_ID=${POD_NAME##*-}
export LOCAL_PORT=$((19092 + NODE_ID))

if [[ -n ${EXTERNAL_ADDRESSES:-} ]]; then
    read -ra addresses <<<"$EXTERNAL_ADDRESSES"
    address=${addresses[NODE_ID]}
    host=${address%:*}
    [[ $host != *:* ]] || host=[$host] # IPv6
    export EXTERNAL_ADDRESS=$host:${address##*:}
fi

# Stores the admin's password, so that no earlier one becomes valid again when another user becomes the admin.
store_admin() {
    [[ -n ${ODRADEK_SASL_USERNAME:-} ]] || return 0
    set -- "$ODRADEK_SASL_USERNAME" --password-file="/etc/odradek/sasl/$ODRADEK_SASL_USERNAME"
    odradek user alter "$@" >/dev/null 2>&1 || odradek user create "$@"
}

# Applies the declarations.  /tmp/applied shows that they have reached the cluster, even if it has refused some.
apply_values() {
    local file=/etc/odradek/declared/cluster.jsonl status=0
    if [[ -s $file ]]; then
        odradek topic list >/dev/null || return
        odradek apply "$file" --execute || status=$?
    fi
    touch /tmp/applied
    store_admin && return "$status"
}

# Follows the mounted files for as long as the node runs.  After a failure it pauses, for at most five minutes.
follow_values() {
    local seen=none version is_due pause retry_at
    while sleep 2 && kill -0 $$ 2>/dev/null; do
        version=$(mounted_version)
        if [[ $version != "$seen" ]] && load_login; then
            seen=$version is_due=$((NODE_ID == 0)) pause=1 retry_at=0
        fi
        ((${is_due:-0} && SECONDS >= retry_at)) || continue
        if apply_values; then is_due=0; fi
        retry_at=$((SECONDS + pause))
        pause=$((pause < 200 ? pause * 3 / 2 + 1 : 300))
    done
}

follow_values &
exec odradek serve --env "${@/#/--override=}"
