# shellcheck shell=bash
# Adds the job in DIR/moderation to a `gangd dev` cluster.
#
#   classifier.sh prepare DIR      installs its packages, and downloads and tests its models
#   classifier.sh run DIR NOMAD    runs it, and waits until it is healthy
set -euo pipefail

die() {
	echo "$*" >&3
	exit 1
}

unreadable_remedy='use a Python that all users can read, or run gangd dev without root'

# Runs a command as the classifier's user.
as_user() {
	if [[ -z $user ]]; then
		"$@"
	else
		setpriv --reuid "$user" --regid "$(id -g "$user")" --clear-groups "$@"
	fi
}

install_packages() {
	python3 -c 'import ensurepip, tomllib' 2>/dev/null ||
		die "-classifier needs python3, 3.11 or newer, with venv (Debian, Ubuntu: python3-venv)"
	as_user "$(python3 -c 'import sys; print(sys.executable)')" -c pass 2>/dev/null ||
		die "the classifier's user cannot run $(command -v python3): $unreadable_remedy"
	echo "==> Installing the classifier's Python packages in $venv (once; 6 GB, several minutes)"
	python3 -m venv --clear "$venv" || die "cannot create $venv: set XDG_CACHE_HOME to another directory"
	# /tmp is often too small for PyTorch.
	TMPDIR=$venv "$python" -m pip install --disable-pip-version-check --no-cache-dir --requirement requirements.txt |
		sed -un -E 's/^ *(Downloading [^ ]*\.whl .* MB\)|Installing collected packages).*/    \1/p' ||
		die "pip failed, as shown above: try again, or set GANGD_CLASSIFIER_PYTHON to an interpreter that has the packages"
	cp requirements.txt "$venv/"
}

prepare() {
	if [[ -z ${GANGD_CLASSIFIER_PYTHON:-} ]]; then
		mkdir -p "$venv" || die "cannot create $venv: set XDG_CACHE_HOME to another directory"
		exec {lock}>"$venv.lock"
		flock --nonblock "$lock" || die "another gangd dev is installing $venv: try again when it is ready"
		{ cmp -s requirements.txt "$venv/requirements.txt" && "$python" -c 'import pydantic' 2>/dev/null; } || install_packages
		exec {lock}>&-
	fi
	[[ $python == /* && -x $python ]] || die "GANGD_CLASSIFIER_PYTHON must be the absolute path of a Python interpreter"
	as_user "$python" -c pass 2>/dev/null || die "the classifier's user cannot run $python: $unreadable_remedy"
	[[ ! -e $HF_HOME ]] || as_user test -r "$HF_HOME" || die "the classifier's user cannot read $HF_HOME: unset HF_HOME"
	echo "==> Loading the classifier's models, which are downloaded once to $HF_HOME"
	"$python" server.py --check || die "the classifier cannot start, as shown above; -classifier-models selects other models"
}

run() {
	# shellcheck source=/dev/null
	source "$dir/env"
	export NOMAD_ADDR=$1 PATH=$dir/bin:$PATH
	echo "==> Starting the Nomad job gangd-moderation"
	if ! timeout 5m nomad job run -var "python=$python" -var "user=$user" -var count=1 \
		-var "env={HF_HOME=\"$HF_HOME\", HF_HUB_OFFLINE=\"1\"}" moderation.nomad.hcl >"$dir/logs/classifier.log"; then
		nomad alloc logs -stderr -tail -job gangd-moderation || true
		die "the job gangd-moderation did not become healthy: see classifier.log"
	fi
}

exec 3>&2 2>&1 # only die's message becomes gangd's error
dir=$2
user=''
cache=${XDG_CACHE_HOME:-$HOME/.cache}
if ((EUID == 0)); then
	# The classifier parses tenants' images, so it must not run as root.
	user=nobody
	cache=${XDG_CACHE_HOME:-/var/cache}
fi
venv=$cache/gangd/classifier
python=${GANGD_CLASSIFIER_PYTHON:-$venv/bin/python}
export HF_HOME=${HF_HOME:-$cache/huggingface}
cd "$dir/moderation"
case $1 in
prepare) prepare ;;
run) run "$3" ;;
esac
