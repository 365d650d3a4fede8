# shellcheck shell=bash
# Causes each fault whose output the page shows.

operators_cluster 65534
dev=$(dirname "${cluster_logs:?}")
show_agent_directory

# These commands fail when they find the problem that the page shows.
gangd() { command gangd "$@" || [[ $1:$? =~ ^(doctor:1|validate:2)$ ]]; }

config=$dev/gangd-0/agent.hcl
cp "$config" original.hcl

journalctl() { cat "$cluster_logs/gangd-0.log"; }

# reload_with TEXT reloads the agent with its original configuration and that text.
reload_with() {
	cat original.hcl - <<<"$1" >"$config"
	kill -HUP "${agent_pid:?}"
}

# The agent finds the corrupt record when it leads again.
before_gangdleaderflapping() {
	consul kv put gangd/gangs/train-kj0rs97s '{"id":'
	curl -fsS -X PUT --oauth2-bearer "$CONSUL_HTTP_TOKEN" "$CONSUL_HTTP_ADDR/v1/session/destroy/$(consul kv get -detailed gangd/leader | awk '$1 == "Session" { print $2 }')"
	await 'corrupt record' journalctl
}

before_gangdslowcommits() { consul kv delete gangd/gangs/train-kj0rs97s; }

before_gangdapierrors() {
	mkdir project
	echo 'open("data.csv")' >project/tune.py
	await '"ready"' curl -s "$GANGD_ADDR/readyz"
	chmod 0 "$dev/blob"
	await 'blob store' gangd run -detach -project project -- true
	await 'request failed' journalctl
}

before_gangdreloadfailed() {
	chmod 700 "$dev/blob"
	reload_with 'tier "production" { target_wait = "5 min" }'
	await 'reload failed' journalctl
}

before_gangdrestartpending() {
	reload_with 'weights { fanout = 4 }'
	await 'need a restart' gangd doctor
}

before_gangdconfigurationdiffers() {
	reload_with 'tenant "research" { max_gpus = 2 }'
	sed 's/gangd-0/gangd-1/; s/:4750/:4760/; s/:4751/:4761/' original.hcl >second.hcl
	chmod 644 second.hcl
	setpriv --reuid 65534 --regid 65534 --clear-groups gangd agent -config second.hcl >second.log 2>&1 &
	second_agent=$!
	await 'configuration differs' gangd doctor
}

before_gangdwaitabovetarget() {
	kill "$second_agent"
	wait "$second_agent"
	gangd run -detach -project= -name train -tenant research -gpus 2 -estimate 2h -- sleep infinity
	await 'State += running' gangd status train
	gangd submit -detach - <<-END
		gang "eval" {
		  template = "custom"
		  tenant   = "research"
		  gpus     = 2
		  command  = "true"
		}
	END
	await 'expected to start' gangd status eval
}

before_gangdgangnotstarting() {
	nomad job stop -detach custom
	await template_unavailable gangd status eval
}

before_gangdgangsfailing() {
	gangd cancel eval train
	gangd run -detach -project project -- python3 tune.py
	await 'State += failed' gangd status tune
}

before_gangdnodesunavailable() {
	bash "$dev/agent.sh" stop "$dev" client-1
	await 'client-1 .*silent' gangd nodes
}

before_gangdblobstoredown() {
	chmod 0 "$dev/blob"
	await 'cannot write, read and delete' gangd doctor
}

before_gangdcredentialexpiring() {
	chmod 700 "$dev/blob"
	gangd token create -role viewer -name prometheus -ttl 7d -out prometheus.token
	await 'expires at' gangd doctor
}

before_gangdgpusoutofservice() {
	echo 'xid 79 gpu 3' >>"$dev/client-0/faults"
	await 'GPU 3 is unhealthy' gangd doctor
}

# No Autoscaler runs, so the order is never filled.
before_gangdpoolnodesoverdue() {
	reload_with 'pool "h100" {
	  gpu          = "H100-80GB"
	  min          = 1
	  max          = 4
	  hourly_price = 55
	  boot_time    = "1s"
	  boot_timeout = "2s"
	}'
	await 'have not become ready' gangd pools
}
