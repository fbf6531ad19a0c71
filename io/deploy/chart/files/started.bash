# The startup probe of a node.  The arguments are the domain of the nodes, and files that must exist.
# It calls the node by its name in DNS, which may still lead to the previous pod, so that no other node can reach it.
set -e
exec 3<>"/dev/tcp/$POD_NAME.$1/9404"
printf 'GET /healthz HTTP/1.0\r\n\r\n' >&3
read -r _ status _ <&3
[[ $status == 200 ]] || exit
for file in "${@:2}"; do test -e "$file"; done
