package catalog

import (
	"fmt"
	"strings"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

const (
	// TenantImageDir is the directory of an image version that holds ImageConfigFile and the layers. The operator's
	// images use it too.
	TenantImageDir = weights.PrivateDir + "/image"
	// ImageConfigFile holds an ImageConfig as JSON.
	ImageConfigFile = "config.json"

	maxOperatorImageMiB = 1 << 20
)

// Pull is a request for an image.
type Pull struct {
	// Tenant is empty for the operator.
	Tenant string
	Ref    gang.ImageRef
	// Auth holds the gang's own credentials, if it has any.
	Auth   *gang.RegistryAuth
	Policy policy.Images

	operatorReference string // the operator's reference, as in the template
}

// OperatorPull returns the request for a template's image.
func OperatorPull(reference string) (Pull, error) {
	ref, ok := gang.ParseImage(reference)
	if !ok {
		return Pull{}, gang.RefuseField("image", "%.300q is not an OCI reference such as registry.example/wan:1", reference)
	}
	return Pull{Ref: ref, Policy: policy.Images{Registries: []string{"*"}, MaxMiB: maxOperatorImageMiB}, operatorReference: reference}, nil
}

// UsesGrant reports whether a tenant pulls with the agent's credentials. The policy that allows this is called a grant.
func (p Pull) UsesGrant() bool { return p.Auth == nil && p.Policy.GrantsCredentials(p.Ref) }

// MayReuse reports whether the owner may use its stored image without checking with the OCI registry.
func (p Pull) MayReuse(v Version) bool { return !v.NeedsGrant || p.Policy.GrantsCredentials(p.Ref) }

// Name returns the name under which the image is stored.
func (p Pull) Name() string {
	if p.Tenant == "" {
		return ImagePrefix + p.operatorReference
	}
	return gang.TenantImagePrefix + p.Tenant + ":" + p.Ref.Repository()
}

// Import is the progress of an unfinished import. As an error, it wraps ErrConverting.
type Import struct {
	Name, Image string
	// Bytes and TotalBytes count compressed layers, including those that were stored before.
	Bytes, TotalBytes int64
	Queued            bool
}

// Error implements error.
func (i Import) Error() string {
	progress := weights.FormatBytes(i.Bytes) + " of " + weights.FormatBytes(i.TotalBytes)
	if i.Queued {
		progress += ", queued behind other imports"
	}
	return fmt.Sprintf("image %s is %v: %s", i.Image, ErrConverting, progress)
}

// Unwrap returns ErrConverting.
func (Import) Unwrap() error { return ErrConverting }

// ImageConfig holds the settings with which an image is run.
type ImageConfig struct {
	// Tenant and Source make this file unique, so that no two stored images have the same digest.
	Tenant string `json:"tenant"`
	Source string `json:"source"`

	Entrypoint []string `json:"entrypoint,omitempty"`
	Cmd        []string `json:"cmd,omitempty"`
	Env        []string `json:"env,omitempty"`
	WorkDir    string   `json:"work_dir,omitempty"`
	User       string   `json:"user,omitempty"`
	// Layers holds the layers' paths within the version, lowest layer first. A path may repeat. An image that an
	// earlier release stored has no layers, and has ImageFile instead.
	Layers []string `json:"layers,omitempty"`
	// Home is the home directory of the image's USER. Only earlier releases set it.
	Home string `json:"home,omitempty"`
}

// Owner returns the tenant whose private image m is, or "" for the operator's models and images.
func (m Model) Owner() string {
	rest, private := strings.CutPrefix(m.Name, gang.TenantImagePrefix)
	if !private {
		return ""
	}
	tenant, _, _ := strings.Cut(rest, ":")
	return tenant
}
