# shellcheck shell=bash
# The page adds a user and writes to system directories, so it gets a mount namespace with private copies of them.
if [[ -z ${private_mounts:-} ]]; then
	private_mounts=1 exec unshare --mount bash "$0"
fi
mkdir -m 755 layers
mount --no-mtab -t tmpfs -o mode=755 tmpfs layers
mkdir layers/{etc,opt,share}{,.work}
mount --no-mtab -t overlay -o "lowerdir=/etc,upperdir=$PWD/layers/etc,workdir=$PWD/layers/etc.work" overlay /etc
mount --no-mtab -t overlay -o "lowerdir=/mnt/usr/share:/usr/share,upperdir=$PWD/layers/share,workdir=$PWD/layers/share.work" overlay /usr/share
mount --no-mtab -t tmpfs -o mode=755 tmpfs /var/log # useradd writes there

install -D -m 644 /dev/stdin /etc/gangd.d/videos.hcl <<<'videos {}'
operators_cluster 0 -config /etc/gangd.d/videos.hcl
trap stop_cluster EXIT

sudo() { "$@"; }

# systemctl reloads the agent of gangd dev, and waits until the agent has applied the configuration.
systemctl() {
	[[ $* == 'reload gangd' ]]
	local before
	before=$(reloads)
	kill -HUP "${agent_pid:?}"
	await "^$((before + 1))\$" reloads
}

reloads() { grep -c 'reloaded the configuration' /mnt/dev.log || true; }

before_block_known_images() {
	mkdir reported
	ffmpeg -v error -f lavfi -i mandelbrot=s=640x360 -frames:v 1 reported/1.jpg
}

# The host has no network. The tests' environment stands in for the installed packages, and a tiny
# image model that finds everything harmless for the downloaded models.
before_run_the_classifier() {
	mount --no-mtab -t overlay -o "lowerdir=/opt,upperdir=$HOME/layers/opt,workdir=$HOME/layers/opt.work" overlay /opt
	ln -s /mnt/python /opt/moderation
	/opt/moderation/bin/python - <<-'END'
		import torch, transformers
		config = transformers.ResNetConfig(depths=[1], hidden_sizes=[16], id2label={0: "NSFW", 1: "SFW"})
		model = transformers.ResNetForImageClassification(config)
		model.classifier[1].weight.data.zero_()
		model.classifier[1].bias.data = torch.tensor([0.0, 9.0])
		model.save_pretrained("/opt/image-model")
		transformers.ConvNextImageProcessor(size={"shortest_edge": 64}).save_pretrained("/opt/image-model")
	END
	chmod -R a+rX /opt/image-model
	cat >/usr/share/gangd/jobspecs/moderation/models.toml <<-'END'
		[[model]]
		name = "/opt/image-model"
		input = "image"
		categories.sexual = ["NSFW"]
	END
}
