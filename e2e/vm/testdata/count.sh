#!/bin/bash
# A gang's program. It counts seconds until the file /run/finish-GANG exists, and saves the count on SIGUSR1.
state=$GANGD_CHECKPOINT_DIR/count
count=0
[[ ! -e $state ]] || count=$(<"$state")
echo "attempt $GANGD_ATTEMPT starts at $count"

trap 'echo $count >"$state.new" && mv "$state.new" "$state" && echo "attempt $GANGD_ATTEMPT saved $count"' USR1
until [[ -e /run/finish-$GANGD_GANG_ID ]]; do
	sleep 1 &
	wait
	((++count % 5)) || echo "attempt $GANGD_ATTEMPT reached $count"
done
