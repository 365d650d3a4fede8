# shellcheck shell=bash
# Removes the `gangd dev` cluster in $1 after a line, or the end, of standard input.
set -eu
trap '' HUP INT TERM PIPE
dir=${1:?}
read -r keep_logs || keep_logs=false

# The agents' data is about to be deleted, so a graceful exit would save nothing.
for launch in "$dir"/*/launch; do
	agent=${launch%/launch}
	bash "$dir/agent.sh" kill "$dir" "${agent##*/}" 2>/dev/null &
done
wait

# A driver plugin can start another keeper during the first pass, and agent.sh another agent.
bash "$dir/cluster.sh" remove "$dir" true 2>/dev/null || true
bash "$dir/cluster.sh" remove "$dir" true

find "$dir" -type d ! -perm -u=rwx -exec chmod u+rwx {} \;
find "$dir" -mindepth 1 -maxdepth 1 ! -name logs -exec rm -rf {} +
[[ $keep_logs == true ]] || rm -rf "$dir"
