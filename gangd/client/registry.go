package client

import (
	"context"
	"net/http"
	"net/url"
)

// Error codes of the model registry.
const (
	CodeInUse        = "in_use"        // the version cannot be removed
	CodeMissingPiece = "missing_piece" // the manifest names a piece that was not uploaded
	CodeConverting   = "converting"    // the image is being imported; retry later
)

// The phases in which a rollout stays until an operator acts.
const (
	RolloutServing = "serving" // the candidate receives requests
	RolloutHalted  = "halted"  // the candidate is broken, and receives no requests
)

// Registry lists the pushed models and imported images.
type Registry struct {
	Models  []RegistryModel `json:"models" jsonschema:"Models and images"`
	Imports []ImageImport   `json:"imports,omitempty" jsonschema:"Unfinished image imports"`
}

// RegistryModel is a name and its versions.
type RegistryModel struct {
	Name     string         `json:"name" jsonschema:"For a container image, image: and its OCI reference"`
	Current  string         `json:"current" jsonschema:"Digest that the name resolves to"`
	Previous string         `json:"previous,omitempty" jsonschema:"Digest that a rollback returns to"`
	Rollout  *Rollout       `json:"rollout,omitempty" jsonschema:"The rollout in progress, if any"`
	Versions []ModelVersion `json:"versions" jsonschema:"Oldest first"`
}

// ModelVersion is an immutable set of files.
type ModelVersion struct {
	Digest string        `json:"digest" jsonschema:"SHA-256 of the manifest"`
	Bytes  int64         `json:"bytes" jsonschema:"Size in bytes"`
	Files  int           `json:"files" jsonschema:"Number of files"`
	Pushed int64         `json:"pushed_ms" jsonschema:"Unix milliseconds"`
	Source string        `json:"source,omitempty" jsonschema:"Hugging Face commit or OCI digest"`
	Run    *VersionRun   `json:"run,omitempty" jsonschema:"The gang that it was pushed from. A tenant sees only its own, and a viewer sees no path or commit"`
	Usage  *VersionUsage `json:"usage,omitempty" jsonschema:"Omitted from lists"`
}

// VersionUsage is what depends on a version, and which nodes have it.
type VersionUsage struct {
	Gangs  int           `json:"gangs" jsonschema:"Unfinished gangs"`
	Videos int           `json:"videos" jsonschema:"Unfinished videos"`
	Lanes  int           `json:"lanes" jsonschema:"Lanes that have it loaded"`
	Parked int           `json:"parked_lanes,omitempty" jsonschema:"Other lanes that have it in host RAM"`
	Nodes  []VersionCopy `json:"nodes,omitempty" jsonschema:"Its copies on nodes"`
}

// VersionCopy is the state of a version on one node.
type VersionCopy struct {
	Node   string `json:"node" jsonschema:"Nomad node ID"`
	Name   string `json:"name" jsonschema:"Nomad node name"`
	State  string `json:"state" jsonschema:"ready, downloading or failed"`
	Bytes  int64  `json:"bytes" jsonschema:"Verified bytes on disk"`
	Source string `json:"source,omitempty" jsonschema:"Where the node downloads from"`
	Reason string `json:"reason,omitempty" jsonschema:"Why the download failed"`
}

// Pin is a version that a gang was accepted with.
type Pin struct {
	Kind   string `json:"kind" jsonschema:"model or image"`
	Name   string `json:"name" jsonschema:"Name in the registry"`
	Digest string `json:"digest" jsonschema:"SHA-256 of the manifest"`
	Bytes  int64  `json:"bytes" jsonschema:"Size in bytes"`
}

// RolloutRequest starts or adjusts a rollout.
type RolloutRequest struct {
	Version   string `json:"version" jsonschema:"Digest or digest prefix of the candidate"`
	Percent   int    `json:"percent" jsonschema:"Share of new requests for the candidate"`
	Nodes     int    `json:"nodes,omitempty" jsonschema:"Nodes that prefetch it. Default: all"`
	WarmLanes int    `json:"warm_lanes,omitempty" jsonschema:"Lanes that load it before it receives requests"`
	Template  string `json:"template,omitempty" jsonschema:"Template of those lanes"`
	LaneGPUs  int    `json:"lane_gpus,omitempty" jsonschema:"GPUs of each of those lanes"`
}

// Rollout is a rollout in progress.
type Rollout struct {
	RolloutRequest
	Phase   string `json:"phase" jsonschema:"prefetching, warming, serving or halted"`
	Waiting string `json:"waiting,omitempty" jsonschema:"What the rollout is waiting for"`
	Reason  string `json:"reason,omitempty" jsonschema:"Why the rollout halted. Tenants do not see it"`
	Started int64  `json:"started_ms,omitempty" jsonschema:"Unix milliseconds"`

	Results *RolloutResults `json:"results,omitempty" jsonschema:"How each version has done since the rollout began. Omitted for tenants, and for images"`
}

// PrefetchRequest selects a version and the nodes that download it.
type PrefetchRequest struct {
	Version string   `json:"version,omitempty" jsonschema:"Digest or digest prefix. Default: the current version"`
	Nodes   []string `json:"nodes,omitempty" jsonschema:"Node names or IDs"`
	Count   int      `json:"count,omitempty" jsonschema:"Number of nodes, if none is named. Default: all"`
}

// PromoteRequest selects the version that becomes current.
type PromoteRequest struct {
	Version string `json:"version,omitempty" jsonschema:"Digest or digest prefix. Default: the rollout's candidate"`
}

// PullRequest names a container image.
type PullRequest struct {
	Image string `json:"image" jsonschema:"OCI reference, exactly as in the template"`
}

func registryPath(name string) string { return "/v1/registry/models/" + url.PathEscape(name) }

// Registry lists all models and images. The other registry calls require an operator token.
func (c *Client) Registry(ctx context.Context) (Registry, error) {
	return call[Registry](ctx, c, http.MethodGet, "/v1/registry/models", nil)
}

// RegistryModel returns a model with the usage of its versions.
func (c *Client) RegistryModel(ctx context.Context, name string) (RegistryModel, error) {
	return call[RegistryModel](ctx, c, http.MethodGet, registryPath(name), nil)
}

// PrefetchModel starts downloads to nodes, and does not wait for them.
func (c *Client) PrefetchModel(ctx context.Context, name string, req PrefetchRequest) (RegistryModel, error) {
	return call[RegistryModel](ctx, c, http.MethodPost, registryPath(name)+"/prefetch", req)
}

// RollOutModel starts a rollout, or adjusts the one of the same version.
func (c *Client) RollOutModel(ctx context.Context, name string, req RolloutRequest) (RegistryModel, error) {
	return call[RegistryModel](ctx, c, http.MethodPut, registryPath(name)+"/rollout", req)
}

// PromoteModel makes a version current. An empty version means the rollout's candidate.
func (c *Client) PromoteModel(ctx context.Context, name, version string) (RegistryModel, error) {
	return call[RegistryModel](ctx, c, http.MethodPost, registryPath(name)+"/promote", PromoteRequest{version})
}

// RollBackModel ends the rollout, or else undoes the last promotion.
func (c *Client) RollBackModel(ctx context.Context, name string) (RegistryModel, error) {
	return call[RegistryModel](ctx, c, http.MethodPost, registryPath(name)+"/rollback", nil)
}

// RemoveModel deletes a name with all its versions, and returns the remaining models.
func (c *Client) RemoveModel(ctx context.Context, name string) (Registry, error) {
	return call[Registry](ctx, c, http.MethodDelete, registryPath(name), nil)
}

// RemoveModelVersion deletes one version, and returns the remaining models.
func (c *Client) RemoveModelVersion(ctx context.Context, name, version string) (Registry, error) {
	return call[Registry](ctx, c, http.MethodDelete, registryPath(name)+"/versions/"+url.PathEscape(version), nil)
}

// PullImage imports the image that a reference points to now, and makes it current. While the
// import runs, the error has CodeConverting.
func (c *Client) PullImage(ctx context.Context, image string) (RegistryModel, error) {
	req, err := jsonRequest(http.MethodPost, "/v1/registry/images", PullRequest{image})
	if err != nil {
		return RegistryModel{}, err
	}
	return fetchAfterImports[RegistryModel](ctx, c, req)
}
