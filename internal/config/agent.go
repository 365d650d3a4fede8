package config

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// Agent is the configuration of an agent, with defaults filled in.
type Agent struct {
	// Name is this agent's own, for logs and the leader's record.
	Name     string
	LogLevel string
	LogJSON  bool

	HTTP     HTTP
	Link     Link
	Consul   Consul
	Nomad    Nomad
	Blob     Blob
	Topology Topology
	// Rules are those of the engine. Tiers are sorted by priority, highest first,
	// then by name.
	Rules     scheduler.Config
	Policy    policy.Rules
	Start     Start
	Limits    Limits
	Retention Retention
	Auth      Auth
	TLS       TLS
	Audit     Audit
	Weights   weights.Settings
	Capacity  capacity.Config

	NomadLogin    auth.NomadLogin
	HealthCheck   HealthCheck
	RequiredCheck check.Requirement
	// NomadNamespaces has the tenant of each namespace whose jobs may submit gangs.
	NomadNamespaces map[string]string
	// ImageWorkDir is where container images are converted; empty selects the default.
	ImageWorkDir string
	// Videos is nil where no videos are made.
	Videos *Videos
}

// Auth says who may do what; without OperatorTokenFile everybody may do everything.
type Auth struct {
	// OperatorTokenFile holds the first operator's token, the same on all agents.
	OperatorTokenFile string
	// NodeTokens: nodes need a token. Else their certificates say which node it is.
	NodeTokens bool
}

// TLS names files in PEM; HTTP and the link are plain without CertFile. Nodes need a
// certificate where NodeCAFile is given. Other agents are held against CAFile and
// ServerName.
type TLS struct{ CertFile, KeyFile, CAFile, ServerName, NodeCAFile string }

// HealthCheck names the Nomad job that tests quarantined GPUs; without one, only an operator
// releases them. A check that has not passed within Interval is started again.
type HealthCheck struct {
	Template string
	Interval time.Duration
}

// Audit is where it is written who did what; without Path that is the agent's log.
type Audit struct{ Path string }

// HTTP is where users are served, and the address that other agents are told.
type HTTP struct {
	Address, Advertise string
	// PublicURL is empty unless the operator has set it.
	PublicURL string `json:",omitempty"`
}

// PublicURL is where browsers reach the agents.
func (a *Agent) PublicURL() string {
	switch {
	case a.HTTP.PublicURL != "":
		return a.HTTP.PublicURL
	case a.TLS.CertFile != "":
		return "https://" + a.HTTP.Advertise
	}
	return "http://" + a.HTTP.Advertise
}

// Link is where nodes are served, and the address that they are told.
type Link struct{ Address, Advertise string }

// Consul is the server with the durable state.
type Consul struct{ Address, Token, Prefix string }

// Nomad is the server that holds lanes.
type Nomad struct{ Address, Token, Namespace, NodePool string }

// Blob is the store of artifacts, as a URL of gocloud.dev/blob.
type Blob struct {
	URL string
	// OutageTimeout is how long a result waits on its node for the store; 0 means the default.
	OutageTimeout time.Duration
}

// Shown is the URL without a password.
func (b Blob) Shown() string {
	u, err := url.Parse(b.URL)
	if err != nil {
		return "the blob store"
	}
	return u.Redacted()
}

// Start bounds how long a gang's members may take until all are ready, and how long
// a lane that no gang has stays up for the next one; 0 means not at all.
type Start struct{ ReadyTimeout, LaneIdle time.Duration }

// Limits bound what an agent holds at once.
type Limits struct {
	Queue, SubmissionsInFlight int
	// NodeTimeout is the lost_after of tiers that do not set it; 0 keeps their defaults.
	NodeTimeout time.Duration
	// LanesOpening limits the lanes that wait for placement in Nomad.
	LanesOpening int
	// UploadsPerDayMiB limits the files that one tenant uploads per UTC day.
	UploadsPerDayMiB int
}

// Retention is for how long gangs are kept after their end, 0 for good, and whether
// their artifacts go with them.
type Retention struct {
	Gangs     time.Duration
	Artifacts bool
	// Logs is how long the logs of an ended gang are kept; 0 keeps them forever.
	Logs time.Duration
}

func defaultAgent() *Agent {
	host, err := os.Hostname()
	if err != nil {
		host = "gangd"
	}
	return &Agent{
		Name:     host,
		LogLevel: "info",
		HTTP:     HTTP{Address: "127.0.0.1:4750"},
		Link:     Link{Address: "127.0.0.1:4751"},
		Consul:   Consul{Address: "http://127.0.0.1:8500", Token: os.Getenv("CONSUL_HTTP_TOKEN"), Prefix: "gangd"},
		Nomad: Nomad{
			Address: "http://127.0.0.1:4646", Token: os.Getenv("NOMAD_TOKEN"),
			Namespace: "default", NodePool: "default",
		},
		Topology: Topology{Levels: []string{"spine", "leaf"}, MetaPrefix: "gangd_"},
		Start:    Start{ReadyTimeout: time.Minute, LaneIdle: 5 * time.Minute},
		Limits:   Limits{Queue: 100_000, SubmissionsInFlight: 1024, LanesOpening: 32, UploadsPerDayMiB: 4096},

		Retention: Retention{Gangs: 90 * 24 * time.Hour, Logs: 7 * 24 * time.Hour},
		Auth:      Auth{NodeTokens: true},
		Weights:   weights.DefaultSettings(),
		Capacity:  capacity.DefaultConfig(),
	}
}

// LoadAgent reads the configuration from files, and from all *.hcl of
// directories in the order of their names, as one. Whatever is wrong with it
// makes an *UnreadableError.
func LoadAgent(paths ...string) (*Agent, error) { return loadAgent(paths, hcl.MergeFiles) }

func loadAgent(paths []string, merge func([]*hcl.File) hcl.Body) (*Agent, error) {
	files, err := expand(paths)
	if err != nil {
		return nil, err
	}
	var parsed []*hcl.File
	var diags hcl.Diagnostics
	sources := map[string]*hcl.File{}
	for _, name := range files {
		src, err := readFile(name)
		if err != nil {
			return nil, err
		}
		file, d := parse(name, src)
		diags = append(diags, d...)
		sources[name] = file
		parsed = append(parsed, file)
	}
	if diags.HasErrors() {
		return nil, unreadable(diags, sources)
	}
	r := &agentReader{agent: defaultAgent()}
	r.rulesReader = newRulesReader(&r.bodyReader, &r.agent.Rules)
	r.extend = r.policyOf
	r.file(merge(parsed))
	if err := unreadable(r.diags, sources); err != nil {
		return nil, err
	}
	return r.agent, nil
}

// expand replaces directories by the *.hcl files in them.
func expand(paths []string) ([]string, error) {
	if len(paths) == 0 {
		return nil, unreadableFile("No configuration", "specify a file, or a directory of *.hcl files")
	}
	var files []string
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, unreadableFile("Cannot read the configuration", "%v", err)
		}
		if !info.IsDir() {
			files = append(files, path)
			continue
		}
		found, err := filepath.Glob(filepath.Join(escapeGlob(path), "*.hcl"))
		if err != nil {
			return nil, unreadableFile("Cannot read the configuration", "%s: %v", path, err)
		}
		if len(found) == 0 {
			return nil, unreadableFile("Cannot read the configuration", "no *.hcl files in directory %s", path)
		}
		files = append(files, found...)
	}
	return files, nil
}

// readFile reads one byte more than may be, so that the parser sees the limit
// broken.
func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, unreadableFile("Cannot read the configuration", "%v", err)
	}
	defer f.Close()
	src, err := io.ReadAll(io.LimitReader(f, MaxFileBytes+1))
	if err != nil {
		return nil, unreadableFile("Cannot read the configuration", "%v", err)
	}
	return src, nil
}

// agentReader reads the schema of an agent's configuration.
type agentReader struct {
	bodyReader
	rulesReader
	agent *Agent
}

func (r *agentReader) file(body hcl.Body) {
	a := r.agent
	pools := newPoolsReader(&r.rulesReader, &a.Capacity, &a.Topology.Levels, maxAgentPoolNodes)
	one := func(kind string, attributes ...attribute) nested {
		return nested{kind: kind, read: func(b *hcl.Block) { r.read(b.Body, attributes) }}
	}
	r.read(body,
		[]attribute{
			{name: "name", set: nameOf(&a.Name)},
			{name: "log_level", set: oneOf(&a.LogLevel, "trace", "debug", "info", "warn", "error")},
			{name: "log_json", set: boolean(&a.LogJSON)},
		},
		slices.Concat([]nested{
			{kind: "http", read: r.listener(&a.HTTP.Address, &a.HTTP.Advertise,
				"Other agents cannot forward to %s: set advertise to the address at which they reach this agent.",
				attribute{name: "public_url", set: optional(server(&a.HTTP.PublicURL))})},
			{kind: "link", read: r.listener(&a.Link.Address, &a.Link.Advertise,
				"Nodes cannot connect to %s: set advertise to the address at which they reach this agent.")},
			one("consul",
				attribute{name: "address", set: server(&a.Consul.Address)},
				attribute{name: "token", set: optional(text(&a.Consul.Token))},
				attribute{name: "prefix", set: keyPrefix(&a.Consul.Prefix)}),
			one("nomad",
				attribute{name: "address", set: server(&a.Nomad.Address)},
				attribute{name: "token", set: optional(text(&a.Nomad.Token))},
				attribute{name: "namespace", set: nameOf(&a.Nomad.Namespace)},
				attribute{name: "node_pool", set: nameOf(&a.Nomad.NodePool)}),
			one("blob",
				attribute{name: "url", required: true, set: blobURL(&a.Blob.URL)},
				attribute{name: "outage_timeout", set: timeout(&a.Blob.OutageTimeout)}),
			{kind: "topology", read: r.topology},
			{kind: "videos", read: r.videos}, // before tenants, which have limits of their own
			{kind: "tenant_defaults", read: r.tenantDefaults},
		}, r.ruleBlocks(), pools.blocks(), []nested{
			one("images", attribute{name: "work_dir", set: absolutePath(&a.ImageWorkDir)}),
			one("start",
				attribute{name: "ready_timeout", set: timeout(&a.Start.ReadyTimeout)},
				attribute{name: "lane_idle", set: duration(&a.Start.LaneIdle)}),
			one("retention",
				attribute{name: "gangs", set: duration(&a.Retention.Gangs)},
				attribute{name: "logs", set: duration(&a.Retention.Logs)},
				attribute{name: "artifacts", set: boolean(&a.Retention.Artifacts)}),
			one("limits",
				attribute{name: "queue", set: numberBetween(&a.Limits.Queue, 1, 1_000_000)},
				attribute{name: "uploads_per_day", set: size(&a.Limits.UploadsPerDayMiB)},
				attribute{name: "node_timeout", set: durationBetween(&a.Limits.NodeTimeout, 900*time.Millisecond, gang.MaxLostAfter)},
				attribute{name: "lanes_opening", set: numberBetween(&a.Limits.LanesOpening, 1, 65_536)},
				attribute{name: "submissions_in_flight", set: numberBetween(&a.Limits.SubmissionsInFlight, 1, 65_536)}),
			one("auth",
				attribute{name: "operator_token_file", required: true, set: nameOf(&a.Auth.OperatorTokenFile)},
				attribute{name: "node_tokens", set: boolean(&a.Auth.NodeTokens)}),
			{kind: "nomad_login", read: r.nomadLogin},
			{kind: "nomad_namespace", label: "name", read: r.nomadNamespace},
			one("tls",
				attribute{name: "cert_file", required: true, set: nameOf(&a.TLS.CertFile)},
				attribute{name: "key_file", required: true, set: nameOf(&a.TLS.KeyFile)},
				attribute{name: "ca_file", set: nameOf(&a.TLS.CAFile)},
				attribute{name: "server_name", set: nameOf(&a.TLS.ServerName)},
				attribute{name: "node_ca_file", set: nameOf(&a.TLS.NodeCAFile)}),
			{kind: "health_check", read: r.healthCheck},
			{kind: "required_check", read: r.requiredCheck},
			{kind: "weights", read: r.weights},
			one("audit", attribute{name: "path", required: true, set: nameOf(&a.Audit.Path)}),
		})...)
	r.checkLater()
	r.finish(body)
}

func (r *agentReader) healthCheck(b *hcl.Block) {
	check := &r.agent.HealthCheck
	check.Interval = time.Hour
	r.read(b.Body, []attribute{
		{name: "template", required: true, set: nameOf(&check.Template)},
		{name: "interval", set: timeout(&check.Interval)},
	})
}

// listener reads an address to listen at, and the one that others are told,
// which is needed where the first is no address of one interface.
func (r *agentReader) listener(address, advertise *string, problem string, more ...attribute) func(*hcl.Block) {
	return func(b *hcl.Block) {
		found := r.read(b.Body, append([]attribute{
			{name: "address", set: hostPort(address)},
			{name: "advertise", set: optional(hostPort(advertise))},
		}, more...))
		if found.faulty["address"] || found.faulty["advertise"] || *advertise != "" || !unspecified(*address) {
			return
		}
		r.diags = append(r.diags, fault("advertise", found.at["address"], "Missing advertise", fmt.Sprintf(problem, *address)))
	}
}

// finish fills in what follows from the rest, and says what is missing from
// it.
func (r *agentReader) finish(body hcl.Body) {
	a := r.agent
	if a.Blob.URL == "" && !r.diags.HasErrors() {
		r.diags = append(r.diags, fault("blob", body.MissingItemRange(), "Missing blob block",
			`Configure artifact storage: blob { url = "file:///var/lib/gangd/blobs" }, or "s3://BUCKET?region=REGION".`+
				" If this is only part of a configuration, pass all of its files or their directory."))
	}
	if !a.Auth.NodeTokens && a.TLS.NodeCAFile == "" && !r.diags.HasErrors() {
		r.diags = append(r.diags, fault("node_tokens", body.MissingItemRange(), "Missing node authentication",
			"With auth.node_tokens = false, nodes need client certificates: set tls.node_ca_file to the CA that signs them."))
	}
	if a.HTTP.Advertise == "" {
		a.HTTP.Advertise = a.HTTP.Address
	}
	if a.Link.Advertise == "" {
		a.Link.Advertise = a.Link.Address
	}
	a.Rules.Levels, a.Rules.Require = a.Topology.AllLevels(), cmp.Or(a.Rules.Require, gang.LevelDatacenter)
}
