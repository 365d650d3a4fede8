# shellcheck shell=bash
# The host has no network, so uv takes the example's package from a wheel that is made of the tests' own copy.
mkdir -p /mnt/wheels project
(
	cd /mnt/python/lib/python3.[0-9][0-9]/site-packages || exit
	metadata=$(echo tqdm-*.dist-info)
	cp -r tqdm "$metadata" /mnt/wheels
	cd /mnt/wheels || exit
	sed -i '/^Requires-Dist:/d' "$metadata/METADATA" # uv would also resolve what tqdm needs on Windows
	python3 -m zipfile -c "${metadata%.dist-info}-py3-none-any.whl" tqdm "$metadata"
)
printf '%s\n' 'offline = true' 'no-index = true' 'find-links = ["/mnt/wheels"]' >project/uv.toml

# The #! line of the tests' pip names a path that tenants cannot see.
printf '#!/bin/sh\nexec python3 -m pip "$@"\n' >/mnt/tools/pip
chmod 755 /mnt/tools/pip
