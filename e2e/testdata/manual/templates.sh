# shellcheck shell=bash

# The page's /opt/venv is the host's Python environment, and its /usr/share/gangd is the installed one.
mkdir opt
ln -s /mnt/python opt/venv
mount -t overlay -o "lowerdir=$PWD/opt:/opt" overlay /opt
mount -t overlay -o lowerdir=/mnt/usr/share:/usr/share overlay /usr/share
trap 'umount --lazy /opt /usr/share' EXIT

operators_cluster 0 # run_as needs root
