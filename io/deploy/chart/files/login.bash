# The script of every pod begins with these lines.  With SASL, ODRADEK_SASL_USERNAME is the admin.
set -euo pipefail
trap 'exit 143' TERM # Process 1 of a container ignores a signal that it does not handle.

# Prints the password of a user, without the line end that a secret gets from a file or from `echo`.
password_of() { tr -d '\r\n' <"/etc/odradek/sasl/$1"; }

# Lets the commands that start from now on log in with the admin's present password.
load_login() {
    [[ -n ${ODRADEK_SASL_USERNAME:-} ]] || return 0
    ODRADEK_SASL_PASSWORD=$(password_of "$ODRADEK_SASL_USERNAME") || return
    export ODRADEK_SASL_PASSWORD
    # The commands of `kubectl exec` do not inherit that variable, and read this file instead.
    printf 'sasl.password=%s\n' "$ODRADEK_SASL_PASSWORD" | sed 's/[\\ ]/\\&/g' >"$ODRADEK_COMMAND_CONFIG.new"
    mv "$ODRADEK_COMMAND_CONFIG.new" "$ODRADEK_COMMAND_CONFIG"
}

# Prints checksums that change when the kubelet renews a password, the trusted authorities or the declarations.
mounted_version() { cksum /etc/odradek/sasl/* /etc/odradek/tls/ca.crt /etc/odradek/declared/* 2>/dev/null || true; }

load_login
