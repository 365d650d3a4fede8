package config

import (
	"io"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/policy"
	"github.com/gangd/gangd/internal/scheduler"
)

// Agent is the configuration of an agent, with defaults filled in.
type Agent struct {
	// Name identifies this agent in logs and in the leader's record.
	Name     string
	LogLevel string
	LogJSON  bool

	HTTP     HTTP
	Link     Link
	Consul   Consul
	Nomad    Nomad
	Blob     Blob
	Topology Topology
	// Rules configures the scheduler. Its tiers are sorted by priority, highest first, and then by name.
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
	// NomadNamespaces maps each namespace whose jobs may submit gangs to its tenant.
	NomadNamespaces map[string]string
	// Videos is nil if the video API is disabled.
	Videos   *Videos
	Webhooks Webhooks
}

// TLS holds the paths of PEM files. Without CertFile, HTTP and the link use plaintext. If NodeCAFile is set, nodes
// need a client certificate. Other agents' certificates are verified against CAFile and ServerName.
type TLS struct{ CertFile, KeyFile, CAFile, ServerName, NodeCAFile string }

// HealthCheck names the Nomad job that tests quarantined GPUs. A check that has not passed
// within Interval is started again.
type HealthCheck struct {
	Template string
	Interval time.Duration
}

// Audit configures the audit log. Without Path, entries go to the agent's log.
type Audit struct{ Path string }

// HTTP holds the API's listen address, and the address that is advertised to other agents.
type HTTP struct {
	Address, Advertise string
	// PublicURL is empty unless the operator has set it.
	PublicURL string `json:",omitempty"`
}

// PublicURL returns the URL at which browsers reach the agents.
func (a *Agent) PublicURL() string {
	switch {
	case a.HTTP.PublicURL != "":
		return a.HTTP.PublicURL
	case a.TLS.CertFile != "":
		return "https://" + a.HTTP.Advertise
	}
	return "http://" + a.HTTP.Advertise
}

// Link holds the link's listen address, and the address that is advertised to nodes.
type Link struct{ Address, Advertise string }

// Consul configures the connection to Consul, which stores the durable state.
type Consul struct{ Address, Token, Prefix string }

// Nomad configures the connection to Nomad, which runs the lanes.
type Nomad struct{ Address, Token, Namespace, NodePool string }

// Blob configures the blob store. URL has the syntax of gocloud.dev/blob.
type Blob struct {
	URL string
	// OutageTimeout is how long a result waits on its node while the store is unavailable. Zero means the default.
	OutageTimeout time.Duration
}

// Redacted returns the URL without its password.
func (b Blob) Redacted() string {
	u, err := url.Parse(b.URL)
	if err != nil {
		return "the blob store"
	}
	return u.Redacted()
}

// Start configures how lanes open and close. ReadyTimeout is how long a gang's members may take to become ready.
// LaneIdle is how long an idle lane stays open for the next gang, and 0 closes it immediately.
type Start struct{ ReadyTimeout, LaneIdle time.Duration }

// Limits caps the load that an agent accepts.
type Limits struct {
	Queue, SubmissionsInFlight int
	// LanesOpening limits the lanes that wait for placement in Nomad.
	LanesOpening int
	// UploadsPerDayMiB limits the files that one tenant uploads per UTC day.
	UploadsPerDayMiB int
}

// Retention holds the ages at which the data of ended gangs is deleted. Zero means that the data is kept forever.
type Retention struct {
	// Runs is the age at which a gang is deleted with all its data.
	Runs time.Duration
	// Gangs is the age at which the record of a gang that left no files is deleted. GangsSet is true if the operator
	// has set the attribute, and Gangs then applies to all records.
	Gangs    time.Duration
	GangsSet bool
	// Artifacts extends Gangs to all records, and to the gangs' files.
	Artifacts bool
	// Logs is the age at which the logs of videos are deleted. LogsSet is true if the operator has set the attribute,
	// and Logs then applies to all logs.
	Logs    time.Duration
	LogsSet bool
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

// LoadAgent reads and merges configuration files. A directory stands for its *.hcl files, in name order. An invalid
// configuration returns a *ParseError.
func LoadAgent(paths ...string) (*Agent, error) { return loadAgent(paths, hcl.MergeFiles) }

func loadAgent(paths []string, merge func([]*hcl.File) hcl.Body) (*Agent, error) {
	files, err := expandPaths(paths)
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
		return nil, newParseError(diags, sources)
	}
	r := newAgentReader()
	r.readTopLevel(merge(parsed))
	if err := newParseError(r.diags, sources); err != nil {
		return nil, err
	}
	return r.agent, nil
}

// expandPaths replaces each directory with the *.hcl files in it.
func expandPaths(paths []string) ([]string, error) {
	if len(paths) == 0 {
		return nil, fileError("No configuration", "specify a file, or a directory of *.hcl files")
	}
	var files []string
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, fileError("Cannot read the configuration", "%v", err)
		}
		if !info.IsDir() {
			files = append(files, path)
			continue
		}
		found, err := filepath.Glob(filepath.Join(escapeGlob(path), "*.hcl"))
		if err != nil {
			return nil, fileError("Cannot read the configuration", "%s: %v", path, err)
		}
		if len(found) == 0 {
			return nil, fileError("Cannot read the configuration", "no *.hcl files in directory %s", path)
		}
		files = append(files, found...)
	}
	return files, nil
}

// readFile reads up to MaxFileBytes+1 bytes of a file, so that the parser can detect one that is too large.
func readFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fileError("Cannot read the configuration", "%v", err)
	}
	defer f.Close()
	src, err := io.ReadAll(io.LimitReader(f, MaxFileBytes+1))
	if err != nil {
		return nil, fileError("Cannot read the configuration", "%v", err)
	}
	return src, nil
}
