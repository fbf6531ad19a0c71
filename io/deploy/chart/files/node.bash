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

if [[ -n ${ODRADEK_SASL_USERNAME:-} ]]; then
    if [[ $ODRADEK_SASL_PASSWORD =~ \"|^[[:space:]]|[[:space:]]$ ]]; then
        echo "the password of $ODRADEK_SASL_USERNAME has a double quote, or a space at one end: change the secret" >&2
        exit 1
    fi
    admin="[name=$ODRADEK_SASL_USERNAME,password=\"$ODRADEK_SASL_PASSWORD\"]"
    export ODRADEK_ADD_SCRAM="SCRAM-SHA-256=$admin SCRAM-SHA-512=$admin"
fi

exec odradek serve --env "${@/#/--override=}"
