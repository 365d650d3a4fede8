package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// agentReader decodes an agent's configuration.
type agentReader struct {
	bodyReader
	rulesReader
	agent *Agent
}

func newAgentReader() *agentReader {
	r := &agentReader{agent: defaultAgent()}
	r.rulesReader = newRulesReader(&r.bodyReader, &r.agent.Rules)
	r.extend = r.policyOf
	r.checkRemoved = true
	return r
}

// readTopLevel reads the top-level attributes and blocks of a configuration, and then runs the checks that need all of them.
func (r *agentReader) readTopLevel(body hcl.Body) {
	a := r.agent
	pools := newPoolsReader(&r.rulesReader, &a.Capacity, &a.Topology.Levels, maxAgentPoolNodes)
	r.read(body,
		[]attribute{
			{name: "name", set: nonEmptyText(&a.Name), def: "the host name",
				doc: "The agent's name in logs and in the leader's record. It must be unique among the agents."},
			{name: "log_level", set: oneOf(&a.LogLevel, "trace", "debug", "info", "warn", "error"), def: `"info"`,
				doc: "The least severe level that is logged. Logs go to standard error."},
			{name: "log_json", set: boolean(&a.LogJSON), def: "false", doc: "Writes the log as JSON lines."},
		},
		slices.Concat(r.connectionBlocks(), []blockSchema{
			{kind: "topology", read: r.topology,
				doc: "Describes the network that [placement](../internals/scheduling.md#placement) takes into account."},
			// Read before the tenant blocks, which override the video limits.
			{kind: "videos", read: r.videos,
				doc: "Enables the [video API](../guides/video-api.md) and the page `/ui/`. Give every agent the same block, and `ffmpeg` " +
					"on its `PATH`. Adding or removing the block rejects a reload."},
			{kind: "tenant_defaults", read: r.tenantDefaults,
				doc: "Sets the [limits](../operate/security.md#tenant-limits) of tenants without a `tenant` block, and those that a `tenant` " +
					"block omits. They follow the gang's tenant, so they also apply to what operators submit. Only the budget applies to " +
					"videos."},
		}, r.ruleBlocks(), pools.blocks(), r.resourceBlocks(), r.accessBlocks(), []blockSchema{
			{kind: "health_check", read: r.healthCheck,
				doc: "Tests [quarantined GPUs](../operate/nodes.md#quarantine), to release them early or confirm their faults. Without " +
					"this block, a GPU that has computed wrong results returns untested after an hour."},
			{kind: "required_check", read: r.requiredCheck,
				doc: "Keeps GPUs out of service until they pass the single-node tests of [`gangd " +
					"check`](../operate/nodes.md#check-a-cluster). The [circuit breaker](../operate/nodes.md#circuit-breaker) limits how many stay out after a failure."},
			{kind: "weights", read: r.weights,
				doc: "Tunes the [distribution of weights and images](../guides/models.md#weight-distribution) to the nodes."},
			{kind: "webhooks", read: r.webhooks,
				doc: "Relaxes the rule that [webhooks](../guides/pipelines.md#get-notified) go only to public addresses over HTTPS."},
			{kind: "audit",
				doc: "Writes the audit log, one JSON line for each change and each denied request, to a file instead of the agent's log.",
				read: r.attributesOnly(
					attribute{name: "path", required: true, set: nonEmptyText(&a.Audit.Path),
						doc: "The file to write. It is rotated at 64 MiB, and at most 9 files are kept."},
				)},
		})...)
	r.runDeferredChecks()
	r.finish(body)
}

// attributesOnly returns the read function for a block that has no nested blocks.
func (r *agentReader) attributesOnly(attributes ...attribute) func(*hcl.Block) {
	return func(b *hcl.Block) { r.read(b.Body, attributes) }
}

func (r *agentReader) connectionBlocks() []blockSchema {
	a := r.agent
	return []blockSchema{
		{kind: "http",
			doc: "The listener for the API, the console and metrics.",
			read: r.listener(&a.HTTP.Address, &a.HTTP.Advertise,
				"Other agents cannot forward to %s: set advertise to the address at which they reach this agent.",
				attribute{name: "public_url", set: optional(decode.Into(&a.HTTP.PublicURL, serverURL)), def: "the leader's `advertise` address",
					doc: "The URL at which browsers reach the agents, such as `https://gangd.example.com`. Lanes link to the console there from " +
						"Nomad's UI."},
			)},
		{kind: "link",
			doc: "The listener to which the nodes' plugins and keepers connect.",
			read: r.listener(&a.Link.Address, &a.Link.Advertise,
				"Nodes cannot connect to %s: set advertise to the address at which they reach this agent.")},
		{kind: "consul",
			doc: "The Consul agent through which gangd stores its state and elects a leader. For TLS, use an `https://` address, and set " +
				"`CONSUL_CACERT`, `CONSUL_CLIENT_CERT` and `CONSUL_CLIENT_KEY` in the agent's environment.",
			read: r.attributesOnly(
				attribute{name: "address", set: decode.Into(&a.Consul.Address, serverURL), def: `"http://127.0.0.1:8500"`,
					doc: "The URL of Consul's HTTP API, or `HOST:PORT`."},
				attribute{name: "token", set: optional(text(&a.Consul.Token)), def: "`CONSUL_HTTP_TOKEN`",
					doc: "The Consul [ACL token](../operate/install.md#consul-and-nomad-acls)."},
				attribute{name: "prefix", set: decode.Into(&a.Consul.Prefix, keyPrefix), def: `"gangd"`,
					doc: "The KV path under which gangd keeps all its keys."},
			)},
		{kind: "nomad",
			doc: "The Nomad cluster that runs the lanes. For TLS, use an `https://` address, and set `NOMAD_CACERT`, `NOMAD_CLIENT_CERT` " +
				"and `NOMAD_CLIENT_KEY` in the agent's environment.",
			read: r.attributesOnly(
				attribute{name: "address", set: decode.Into(&a.Nomad.Address, serverURL), def: `"http://127.0.0.1:4646"`,
					doc: "The URL of Nomad's HTTP API, or `HOST:PORT`."},
				attribute{name: "token", set: optional(text(&a.Nomad.Token)), def: "`NOMAD_TOKEN`",
					doc: "The Nomad [ACL token](../operate/install.md#consul-and-nomad-acls)."},
				attribute{name: "namespace", set: nonEmptyText(&a.Nomad.Namespace), def: `"default"`, doc: "The namespace of templates and lanes."},
				attribute{name: "node_pool", set: nonEmptyText(&a.Nomad.NodePool), def: `"default"`,
					doc: "The node pool in which lanes run; `all` uses every node. Templates need no `node_pool`, and one that names another " +
						"pool is invalid. Give each gangd installation a pool of its own."},
			)},
		{kind: "blob",
			doc: "The [blob store](../operate/install.md#blob-store) for results, checkpoints, logs and weights. This is the only " +
				"required block.",
			read: r.attributesOnly(
				attribute{name: "url", required: true, set: decode.Into(&a.Blob.URL, blobURL),
					doc: "A `file://` or `s3://` URL in the syntax of gocloud.dev/blob, such as `s3://BUCKET?region=REGION`. All agents and " +
						"nodes must reach the same store through it."},
				attribute{name: "outage_timeout", set: timeout(&a.Blob.OutageTimeout), def: "1 hour",
					doc: "How long a runner's result waits on its node while the store is unavailable."},
			)},
	}
}

func (r *agentReader) resourceBlocks() []blockSchema {
	a := r.agent
	return []blockSchema{
		{kind: "start",
			doc: "Configures how lanes open and close.",
			read: r.attributesOnly(
				attribute{name: "ready_timeout", set: timeout(&a.Start.ReadyTimeout), def: `"60s"`,
					doc: "The `ready_timeout` of [templates](template.md#task-configuration) that set none."},
				attribute{name: "lane_idle", set: duration(&a.Start.LaneIdle), def: `"5m"`,
					doc: "How long an idle lane stays [warm](../start/concepts.md#warm-lanes). `0s` disables warm lanes."},
			)},
		{kind: "retention",
			doc: "Sets how long the data of ended gangs is [kept](../internals/storage.md#retention). By default, a run stays until it is deleted.",
			read: r.attributesOnly(
				attribute{name: "runs", set: duration(&a.Retention.Runs), def: `"0s"`,
					doc: "How long after its end a gang is deleted with all its data, as by `gangd delete`. `0s` keeps it."},
				attribute{name: "gangs", set: explicitDuration(&a.Retention.Gangs, &a.Retention.GangsSet),
					doc: "How long the record of an archived gang is kept. Its output and checkpoints stay, but can then only be deleted. " +
						"`0s` keeps it forever. If omitted, only the records of videos' gangs and of gangs that left no files expire, after 90 days."},
				attribute{name: "logs", set: explicitDuration(&a.Retention.Logs, &a.Retention.LogsSet),
					doc: "How long the logs of an ended gang are kept. `0s` keeps them forever. " +
						"If omitted, logs last as long as their gang's record, and those of videos for 7 days."},
				attribute{name: "artifacts", set: boolean(&a.Retention.Artifacts), def: "false",
					doc: "Deletes every archived gang with its output and checkpoints after `gangs`, or else after 90 days. " +
						"It does not affect gangs that have already expired."},
			)},
		{kind: "limits",
			doc: "Bounds the load that the cluster accepts.",
			read: r.attributesOnly(
				attribute{name: "queue", set: intBetween(&a.Limits.Queue, 1, 1_000_000), def: "100000",
					doc: "The maximum number of gangs that are unfinished, or ended but cannot be archived yet. " +
						"One organization may fill 90% of what the others leave, and one tenant 90% of " +
						"what is left for it."},
				attribute{name: "uploads_per_day", set: size(&a.Limits.UploadsPerDayMiB), def: `"4GiB"`,
					doc: "The total size of the files that one tenant may upload per UTC day. A tenant can also upload at most 10,000 files a " +
						"day."},
				attribute{name: "lanes_opening", set: intBetween(&a.Limits.LanesOpening, 1, 65_536), def: "32",
					doc: "The maximum number of lanes that Nomad has yet to place. Further lanes wait in tier order, and that wait does not " +
						"count against `ready_timeout`."},
				attribute{name: "submissions_in_flight", set: intBetween(&a.Limits.SubmissionsInFlight, 1, 65_536), def: "1024",
					doc: "The maximum number of requests that may wait for the leader. Further requests, and those that have waited 2 seconds, " +
						"get status 429."},
			)},
	}
}

func (r *agentReader) accessBlocks() []blockSchema {
	a := r.agent
	return []blockSchema{
		{kind: "auth", read: r.auth,
			doc: "Enables [authentication](../operate/install.md#start-the-agents). The block is required unless all addresses of `http` " +
				"and `link` are loopback addresses or `localhost`. Without it, every client has full access."},
		{kind: "nomad_login", read: r.nomadLogin,
			doc: "Accepts Nomad ACL tokens as credentials. It requires an `auth` block, and ACLs in Nomad."},
		{kind: "nomad_namespace", label: "name", read: r.nomadNamespace,
			doc: "Lets the jobs of one Nomad namespace submit gangs with [the `nomad` " +
				"command](../guides/gangs.md#use-the-nomad-command). It cannot be gangd's own `nomad.namespace`."},
		{kind: "tls",
			doc: "Enables [TLS](../operate/install.md#create-the-credentials) for both HTTP and the link. All files are in PEM format. A replaced " +
				"certificate or key takes effect without a reload.",
			read: r.attributesOnly(
				attribute{name: "cert_file", required: true, set: nonEmptyText(&a.TLS.CertFile),
					doc: "The agent's certificate. It must be valid for server and client use, and for the hosts of the `advertise` addresses or " +
						"for `server_name`."},
				attribute{name: "key_file", required: true, set: nonEmptyText(&a.TLS.KeyFile), doc: "The private key of the certificate."},
				attribute{name: "ca_file", set: nonEmptyText(&a.TLS.CAFile), def: "the system's roots", doc: "The CA that verifies other agents."},
				attribute{name: "server_name", set: nonEmptyText(&a.TLS.ServerName), def: "the host of their `advertise` address",
					doc: "The name to expect in other agents' certificates."},
				attribute{name: "node_ca_file", set: nonEmptyText(&a.TLS.NodeCAFile),
					doc: "The CA of the nodes' client certificates. If it is set, the link requires mutual TLS."},
			)},
	}
}

func (r *agentReader) healthCheck(b *hcl.Block) {
	check := &r.agent.HealthCheck
	check.Interval = time.Hour
	r.read(b.Body, []attribute{
		{name: "template", required: true, set: nonEmptyText(&check.Template),
			doc: "The ID of a parameterized Nomad batch job with one task and an ordinary driver. The leader runs a copy with the GPU " +
				"reserved and its UUID in `GANGD_GPU_UUID`. Exit code 0 ends the quarantine. Any other but 126 and 127 confirms it."},
		{name: "interval", set: timeout(&check.Interval), def: `"1h"`,
			doc: "The time after which a check that has not passed starts again."},
	})
}

// listener returns the read function for a block with a listen address and an advertise address. The latter is
// required if the listen address covers all interfaces. missingAdvertiseFormat is the error message for that case,
// with one verb for the listen address.
func (r *agentReader) listener(address, advertise *string, missingAdvertiseFormat string, extraAttributes ...attribute) func(*hcl.Block) {
	return func(b *hcl.Block) {
		found := r.read(b.Body, append([]attribute{
			{name: "address", set: decode.Into(address, hostPort), def: strconv.Quote(*address), doc: "The `HOST:PORT` to listen on."},
			{name: "advertise", set: optional(decode.Into(advertise, hostPort)), def: "`address`",
				doc: "The `HOST:PORT` that this listener's peers are told to connect to: other agents for `http`, and nodes for `link`. It " +
					"is required if `address` covers all interfaces, as `0.0.0.0` does."},
		}, extraAttributes...))
		if found.invalid["address"] || found.invalid["advertise"] || *advertise != "" || !coversAllInterfaces(*address) {
			return
		}
		r.diags = append(r.diags, newDiagnostic("advertise", found.at["address"], "Missing advertise", fmt.Sprintf(missingAdvertiseFormat, *address)))
	}
}

// finish fills in derived settings, and reports missing required ones.
func (r *agentReader) finish(body hcl.Body) {
	a := r.agent
	if a.Blob.URL == "" && !r.diags.HasErrors() {
		r.diags = append(r.diags, newDiagnostic("blob", body.MissingItemRange(), "Missing blob block",
			`Configure artifact storage: blob { url = "file:///var/lib/gangd/blobs" }, or "s3://BUCKET?region=REGION".`+
				" If this is only part of a configuration, pass all of its files or their directory."))
	}
	if !a.Auth.NodeTokens && a.TLS.NodeCAFile == "" && !r.diags.HasErrors() {
		r.diags = append(r.diags, newDiagnostic("node_tokens", body.MissingItemRange(), "Missing node authentication",
			"With auth.node_tokens = false, nodes need client certificates: set tls.node_ca_file to the CA that signs them."))
	}
	r.requireAuth(body)
	a.HTTP.Advertise = cmp.Or(a.HTTP.Advertise, a.HTTP.Address)
	a.Link.Advertise = cmp.Or(a.Link.Advertise, a.Link.Address)
	a.Rules.Levels = a.Topology.AllLevels()
	a.Rules.Require = cmp.Or(a.Rules.Require, gang.LevelDatacenter)
}
