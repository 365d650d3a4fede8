# shellcheck shell=bash
# The page continues video-model.md, whose reader has installed gangrun-*.whl. TestManual does that before the first section.
export GIT_{AUTHOR,COMMITTER}_NAME=Reader GIT_{AUTHOR,COMMITTER}_EMAIL=reader@example.com

before_push_weights() {
	SHARE=/mnt/usr/share/gangd
	python3 -m gangrun.diffusers.tiny_model --kind ltx my-model
	sed -n '/title="my-model.hcl"/,/^```$/p' /mnt/usr/share/doc/gangd/docs/guides/video-model.md | sed '1d;$d' >my-model.hcl
	echo 'tenant "default" { max_gpus = 2 }' >>my-model.hcl # each lane imports PyTorch, and the host has few cores
	operators_cluster 65534 -config my-model.hcl
	nomad job run -var command="$(command -v gangrun-diffusers)" -var 'env={GANGRUN_DEVICE="cpu"}' "$SHARE/jobspecs/diffusers/diffusers.nomad.hcl"
}

# The page shows little output, so check that each step has had its effect.
before_roll_out_a_new_version() {
	local video
	[[ $(find candidate -name '*.mp4' | wc -l) == 30 ]]
	for video in candidate/*.mp4; do
		[[ -s current/${video##*/} ]]
		if cmp -s "$video" "current/${video##*/}"; then
			echo "$video is the same on both versions"
			return 1
		fi
	done
}

before_weight_distribution() {
	[[ my-model@$(gangd model status -json my-model | jq -r .current) == "${new:?}"* ]]
}
